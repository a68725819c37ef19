"""A client process. It reads one command a line, and repeats each in the background until it succeeds:

    start NAME KIND TOPIC GROUP TAGS | stop NAME | hold NAME | release NAME
    topic NAME TYPE | group NAME KIND TOPIC | reset GROUP TOPIC MS | send TOPIC NUMBER      (Java only)

It prints `> MS ok COMMAND NAME` after each, and `> MS begin|done NAME QUEUE NUMBER` or `> MS sent TOPIC QUEUE NUMBER`.
"""
import contextlib
import ctypes
import os
import signal
import socket
import subprocess
import threading
import time
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

HOME = os.environ["INTEROP_HOME"]
PROGRAMS = {
    "java": [*os.environ["JAVA_COMMAND"].split(), "-cp", f"{HOME}/consumers/classes:{HOME}/consumers/lib/*",
             "consumers.Worker"],
    "python": ["python3", "-B", str(Path(__file__).parent / "python/consumers.py")],
}
# Not every build of Python has os.pidfd_open.
SYS_PIDFD_OPEN = 434
SYS_PIDFD_GETFD = 438
START_LIMIT_S = 180


class Record(NamedTuple):
    time: float
    queue: int
    number: int


class Timeout(Exception):
    pass


def wait_until(what: str, is_reached: Callable[[], bool], seconds: float = START_LIMIT_S) -> None:
    deadline = time.monotonic() + seconds
    while not is_reached():
        if time.monotonic() > deadline:
            raise Timeout(f"no {what} within {seconds} s")
        time.sleep(0.2)


class Worker:
    def __init__(self, language: str, log: Path) -> None:
        environment = {**os.environ, "HOME": str(log.parent), "PYTHONPATH": f"{HOME}/grpc-python"}
        self.log = log.open("a", buffering=1)
        self.process = subprocess.Popen(PROGRAMS[language], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                        stderr=self.log, env=environment, text=True)
        # By the first two words of a line.
        self.records: dict[tuple[str, str], list[Record]] = defaultdict(list)
        self.finished: dict[tuple[str, str], float] = {}
        threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        for line in self.process.stdout or []:
            self.log.write(line)
            match line.split():
                case [">", ms, "ok", command, name]:
                    self.finished[command, name] = int(ms) / 1000
                case [">", ms, word, name, queue, number]:
                    self.records[word, name].append(Record(int(ms) / 1000, int(queue), int(number)))

    def begin(self, command: str, name: str, *args: object) -> None:
        self.finished.pop((command, name), None)
        print(command, name, *args, file=self.process.stdin, flush=True)

    def wait(self, command: str, name: str) -> None:
        wait_until(f"end of `{command} {name}`", lambda: (command, name) in self.finished)

    def freeze(self) -> None:
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self.process.send_signal(signal.SIGCONT)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def lose_responses(self) -> int:
        """Discards what the frozen process has not read, and ends its connections. Returns the number of bytes."""
        libc, lost = ctypes.CDLL(None, use_errno=True), 0
        pidfd = libc.syscall(SYS_PIDFD_OPEN, self.process.pid, 0)
        if pidfd < 0:
            raise OSError(ctypes.get_errno(), "pidfd_open")
        for link in Path(f"/proc/{self.process.pid}/fd").iterdir():
            if not os.readlink(link).startswith("socket:"):
                continue
            fd = libc.syscall(SYS_PIDFD_GETFD, pidfd, int(link.name), 0)
            if fd < 0:
                raise OSError(ctypes.get_errno(), "pidfd_getfd")
            with socket.socket(fileno=fd) as connection:
                if connection.family == socket.AF_UNIX:
                    continue
                with contextlib.suppress(OSError):
                    connection.shutdown(socket.SHUT_RDWR)
                with contextlib.suppress(OSError):
                    while data := connection.recv(1 << 16, socket.MSG_DONTWAIT):
                        lost += len(data)
        os.close(pidfd)
        return lost
