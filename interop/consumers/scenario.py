"""Runs every event for every kind of consumer at the same time. Each cell of that table has its own group."""
import os
import subprocess
import time
from dataclasses import dataclass
from pathlib import Path

from verdict import Message, Outcome, judge, overlaps
from worker import Record, Timeout, Worker, wait_until

QUEUES = 6
ORDERED = {"orderly", "ordered-pop", "grpc-fifo"}
BROADCAST = "grpc-broadcast"
# Members start one at a time in this order, and that time counts as a wait. So the kinds with the tightest limits
# come first.
KINDS = {
    "java": ["ordered-pop", "grpc-push", "grpc-simple", "grpc-fifo", BROADCAST, "push", "orderly", "lite-pull", "pop"],
    "python": ["grpc-push", "grpc-simple", "grpc-fifo", BROADCAST],
}
# The process of each event's first member. All second members are in `staying`.
EVENTS = {"stop": "stopping", "kill": "killed", "freeze": "frozen", "lost-response": "disconnected",
          "second-member": "staying", "reset": "staying", "filter": "stopping"}
WITHOUT_SECOND_MEMBER = {"lost-response", "reset"}
# How long messages are sent after the last shutdown, and how long after the event all may take.
SENDING_S, LIMIT_S = 25, 240
# A held message is certainly invisible for so long.
HELD_S = 15
# The time from the start of a broadcasting member until its first request, at most.
JOINING_S = 10


@dataclass
class Member:
    name: str
    worker: Worker

    def begin(self, command: str, *args: object) -> None:
        self.worker.begin(command, self.name, *args)

    def wait(self, command: str) -> None:
        self.worker.wait(command, self.name)

    def records(self, word: str) -> list[Record]:
        return list(self.worker.records[word, self.name])


@dataclass
class Cell:
    language: str
    kind: str
    event: str
    topic: str
    group: str
    first: Member
    second: Member


class Scenario:
    def __init__(self, logs: Path, kinds: list[tuple[str, str]], events: list[str], fails_over: bool) -> None:
        self.fails_over, self.logs = fails_over, logs
        self.workers: dict[tuple[str, str], Worker] = {}
        self.admin = self.worker("java", "admin")
        self.cells: list[Cell] = []
        run = f"{int(time.time()):x}"
        for event in events:
            for language, kind in kinds:
                topic = f"{event}-{'FIFO' if kind in ORDERED else 'NORMAL'}-{run}"
                group = f"{language}-{kind}-{event}-{run}"
                first = Member(f"{group}-1", self.worker(language, EVENTS[event]))
                second = Member(f"{group}-2", self.worker(language, "staying"))
                self.cells.append(Cell(language, kind, event, topic, group, first, second))
        self.topics = sorted({cell.topic for cell in self.cells})
        self.next_number = self.first_number = 0
        self.reset_at = self.event_at = self.stopped_at = self.resumed_at = 0.0

    def worker(self, language: str, role: str) -> Worker:
        if (language, role) not in self.workers:
            self.workers[language, role] = Worker(language, self.logs / f"{language}-{role}.log")
        return self.workers[language, role]

    def with_role(self, role: str) -> list[Worker]:
        return [worker for (_, own), worker in self.workers.items() if own == role]

    def with_event(self, *events: str) -> list[Cell]:
        return [cell for cell in self.cells if cell.event in events]

    def administer(self, command: str, arguments: list[tuple[str, ...]]) -> None:
        for args in arguments:
            self.admin.begin(command, *args)
        for args in arguments:
            self.admin.wait(command, args[0])

    def send(self, rounds: int = 1) -> None:
        """Each round is one message for each queue."""
        for _ in range(rounds):
            self.administer("send", [(topic, str(self.next_number)) for topic in self.topics])
            self.next_number += 1

    def run(self) -> list[tuple[Cell, Outcome]]:
        try:
            self.prepare()
            self.hold_messages()
            self.cause_events()
            self.wait_for_messages(self.cells, self.event_at + LIMIT_S)
            complete = [cell for cell in self.cells if self.outcome(cell).missing == 0]
            # A member that was frozen acknowledges its old messages now. That must not skip new ones.
            self.resumed_at = time.time()
            for worker in self.with_role("frozen"):
                worker.resume()
            for cell in self.with_event("freeze"):
                cell.first.begin("release")
            time.sleep(JOINING_S)
            self.send(2)
            self.wait_for_messages(complete, time.time() + LIMIT_S / 2)
            return [(cell, self.outcome(cell)) for cell in self.cells]
        finally:
            for worker in self.workers.values():
                worker.kill()

    def prepare(self) -> None:
        """Starts the first members, and sends until each has consumed from every queue."""
        self.administer("topic", [(topic, topic.split("-")[-2]) for topic in self.topics])
        self.administer("group", [(cell.group, cell.kind, cell.topic) for cell in self.cells])
        self.send()
        for cell in self.cells:
            cell.first.begin("start", cell.kind, cell.topic, cell.group, "a" if cell.event == "filter" else "*")
        for cell in self.cells:
            cell.first.wait("start")

        def all_consume() -> bool:
            self.send()
            time.sleep(2)
            return all(len({record.queue for record in cell.first.records("done")}) == QUEUES for cell in self.cells)

        wait_until("message from each queue for each consumer", all_consume)
        # These messages are consumed before the event, and the reset goes back to them.
        self.first_number, self.reset_at = self.next_number, time.time()
        self.send(2)
        wait_until("end of the backlog", lambda: all(self.outcome(cell).missing == 0 for cell in self.cells))
        # Pulling consumers commit every 5 s.
        time.sleep(6)

    def hold_messages(self) -> None:
        holding = [cell.first for cell in self.cells if cell.event != "lost-response"]
        for member in holding:
            member.begin("hold")
        for member in holding:
            member.wait("hold")
        for worker in self.with_role("disconnected"):
            worker.freeze()
        self.send(4)
        wait_until("held message", lambda: all(len(one.records("begin")) > len(one.records("done")) for one in holding))
        time.sleep(1)

    def cause_events(self) -> None:
        # Starts take turns, so these begin early enough to meet a first member that still holds its messages.
        joining = self.with_event("second-member")
        for cell in joining:
            cell.second.begin("start", cell.kind, cell.topic, cell.group, "*")
        for cell in joining:
            cell.second.wait("start")
        time_ms = str(int(self.reset_at * 1000))
        self.reset_at = time.time()
        self.administer("reset", [(cell.group, cell.topic, time_ms) for cell in self.with_event("reset")])
        self.event_at = time.time()
        if self.fails_over:
            subprocess.run(os.environ["KILL_LEADER_CMD"], shell=True, check=True)
        for worker in self.with_role("killed"):
            worker.kill()
        for worker in self.with_role("frozen"):
            worker.freeze()
        for worker in self.with_role("disconnected"):
            if worker.lose_responses() == 0:
                raise AssertionError("no response was waiting to be lost")
            worker.resume()
        stopping = [cell.first for cell in self.with_event("stop", "filter")]
        for member in stopping:
            member.begin("stop")
        # If a member joins during a shutdown, Java's client gives queues up without unlocking them, for 60 s.
        for cell in self.with_event("stop"):
            if cell.kind == "orderly":
                cell.first.wait("stop")
        for cell in self.with_event("stop", "kill", "freeze"):
            cell.second.begin("start", cell.kind, cell.topic, cell.group, "*")
        time.sleep(1)
        for cell in self.with_event("stop", "filter", "reset"):
            cell.first.begin("release")
        time.sleep(4)
        for cell in joining:
            cell.first.begin("release")
        # Java's gRPC client waits for its open polls.
        for member in stopping:
            member.wait("stop")
        for worker in self.with_role("stopping"):
            worker.kill()
        self.stopped_at = time.time()
        for cell in self.with_event("filter"):
            cell.second.begin("start", cell.kind, cell.topic, cell.group, "a||b")
        self.send()
        while time.time() < self.stopped_at + SENDING_S:
            time.sleep(5)
            self.send()

    def wait_for_messages(self, cells: list[Cell], deadline: float) -> None:
        def has_all() -> bool:
            time.sleep(1)
            return all(self.outcome(cell).missing == 0 for cell in cells)

        try:
            wait_until("end", has_all, deadline - time.time())
        except Timeout:
            pass  # The outcome shows what is missing.

    def outcome(self, cell: Cell) -> Outcome:
        sent: dict[Message, float] = {}
        for at, queue, number in list(self.admin.records["sent", cell.topic]):
            is_wanted = cell.event != "filter" or number % 2 == 0 or 0 < self.stopped_at < at
            if number >= self.first_number and is_wanted:
                sent[queue, number] = at
        since = self.stopped_at if cell.event == "filter" else self.event_at
        due = {message: max(at, since) for message, at in sent.items()}
        first, second = cell.first.records("done"), cell.second.records("done")
        if cell.event == "reset" and self.event_at:
            # Only these were consumed before. The application finishes held ones before they come again.
            replayed = {message: at for message, at in due.items() if message[1] < self.first_number + 2}
            after = [record for record in first if record.time >= self.reset_at]
            return Outcome.worst([judge(replayed, after, cell.kind in ORDERED),
                                  judge(due, first, cell.kind in ORDERED)])
        # The orderly consumer itself unlocks a queue under its listener, if it has not renewed the lock for 20 s.
        if cell.event == "second-member" and cell.kind in ORDERED - {"orderly"}:
            ends = {record[1:]: record.time for record in reversed(first)}
            held = [(queue, at, min(at + HELD_S, ends.get((queue, number), at)))
                    for at, queue, number in cell.first.records("begin")]
            return Outcome.worst([judge(due, first + second, True), overlaps(held, cell.second.records("begin"))])
        if cell.kind != BROADCAST or not self.event_at:
            return judge(due, first + second, cell.kind in ORDERED)
        outcomes = []
        if cell.event in ("lost-response", "second-member") or cell.event == "freeze" and self.resumed_at:
            since = self.resumed_at if cell.event == "freeze" else 0
            outcomes.append(judge({message: max(at, since) for message, at in due.items()}, first, False))
        if cell.event not in WITHOUT_SECOND_MEMBER:
            started = cell.second.worker.finished.get(("start", cell.second.name), self.event_at)
            since_start = {message: at for message, at in sent.items() if at > started + JOINING_S}
            outcomes.append(judge(since_start, second, False))
        return Outcome.worst(outcomes)
