"""Judges what a group consumed, and compares it with RocketMQ."""
from collections.abc import Iterable
from dataclasses import dataclass

Message = tuple[int, int]
"""A queue, and a number that rises within it."""
# Of POP and gRPC push consumers.
INVISIBLE_S = 60


@dataclass(frozen=True)
class Outcome:
    missing: int
    out_of_order: int
    wait_s: float
    """The longest time from the event, or from a later send, until the message was consumed."""

    def __str__(self) -> str:
        return f"missing={self.missing} out_of_order={self.out_of_order} wait_s={self.wait_s:.0f}"

    @staticmethod
    def parse(fields: Iterable[str]) -> Outcome:
        values = dict(field.split("=") for field in fields)
        return Outcome(int(values["missing"]), int(values["out_of_order"]), float(values["wait_s"]))

    @staticmethod
    def worst(outcomes: list[Outcome]) -> Outcome:
        return Outcome(sum(one.missing for one in outcomes), sum(one.out_of_order for one in outcomes),
                       max(one.wait_s for one in outcomes))


def judge(due: dict[Message, float], done: Iterable[tuple[float, int, int]], is_ordered: bool) -> Outcome:
    """`due` has the time from which each message waits. A message may be consumed twice; the first time counts."""
    first: dict[Message, float] = {}
    for time, queue, number in sorted(done, key=lambda record: record[0]):
        if (queue, number) in due:
            first.setdefault((queue, number), time)
    highest: dict[int, int] = {}
    out_of_order = 0
    for queue, number in first:
        out_of_order += is_ordered and number < highest.get(queue, number)
        highest[queue] = max(number, highest.get(queue, number))
    wait_s = max((time - due[message] for message, time in first.items()), default=0)
    return Outcome(len(due) - len(first), out_of_order, max(wait_s, 0))


def overlaps(held: list[tuple[int, float, float]], begun: Iterable[tuple[float, int, int]]) -> Outcome:
    """Counts the messages that a member began while another one held their queue, from one time until another."""
    count = sum(any(own == queue and start < time < end for own, start, end in held) for time, queue, _ in begun)
    return Outcome(0, count, 0)


def is_valid(ours: Outcome, rocketmq: Outcome, allowance_s: float) -> bool:
    """A message that RocketMQ never delivers may take the invisible time."""
    limit_s = max(rocketmq.wait_s, INVISIBLE_S if rocketmq.missing else 0) + allowance_s
    return ours.missing == 0 and ours.out_of_order == 0 and ours.wait_s <= limit_s


def check_controls() -> None:
    """The judge must reject a skipped, reordered, overlapping or late message, and accept a duplicate."""
    if overlaps([(0, 1, 5)], [(3, 0, 1), (3, 1, 1), (6, 0, 2)]).out_of_order != 1:
        raise AssertionError("the control `overlap` got the wrong verdict")
    due = {(0, 1): 0.0, (0, 2): 0.0}
    for name, done, expected in [
        ("duplicate", [(1, 0, 1), (2, 0, 2), (99, 0, 1)], True),
        ("skipped", [(1, 0, 2)], False),
        ("reordered", [(1, 0, 2), (2, 0, 1)], False),
        ("late", [(1, 0, 1), (99, 0, 2)], False),
    ]:
        if is_valid(judge(due, done, True), Outcome(0, 0, 2), 10) != expected:
            raise AssertionError(f"the control `{name}` got the wrong verdict")
