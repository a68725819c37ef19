"""Runs one file of steps/ and keeps what the steps print. interop/README.md describes the format."""

import http.client
import os
import re
import shlex
import subprocess
import threading
import time
from contextlib import closing, suppress
from pathlib import Path

from facts import READERS, Output, subcommands
from remoting import Client

ROOT = Path(__file__).resolve().parents[2]
LIMIT = 90  # seconds for one step; only reached when something is broken
METHODS = ("GET", "PUT", "POST", "DELETE")
GROUPS = {"help": "flags", "status": "exits", "json": "json", "settings": "settings", "pairs": "results"}


class StepError(Exception):
    pass


class Script:
    def __init__(self, steps: Path, programs: Path, folder: Path, port: int, interrupted: threading.Event) -> None:
        self.steps, self.programs, self.folder, self.port = steps, programs, folder, port
        self.interrupted = interrupted
        self.outputs: list[Output] = []
        self.variables = {"dir": str(folder), "root": str(ROOT), "programs": str(programs)}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.errors: dict[str, str] = {}  # stderr of each observed command that failed, for the report
        self.fixed = ""
        self.client: Client | None = None
        # Nothing else is inherited: the caller's name server, credentials or locale would change the facts.
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(folder),
            "TMPDIR": str(folder),
            "TZ": "UTC",
            "NAMESRV_ADDR": f"127.0.0.1:{port}",
        }

    def run(self) -> str | None:
        """Returns why it stopped early."""
        self.folder.mkdir()
        line = ""
        try:
            for line in re.sub(r"\n +", " ", self.steps.read_text("utf-8")).splitlines():
                if line and not line.startswith("#"):
                    self.step(*(part.strip() for part in line.split(" | ")))
        except (StepError, OSError, http.client.HTTPException) as error:
            logs = [f"\n{name}: {self.log(name)[-600:]}" for name, p in self.processes.items() if p.poll() is not None]
            return f"failed step of {self.steps.name}: {line}\n{error}{''.join(logs)}"
        finally:
            for process in self.processes.values():
                process.kill()
                process.wait()
        return None

    def step(self, action: str, command: str = "", fixed: str = "") -> None:
        verb, _, argument = action.partition(" ")
        names = tuple(name.strip() for name in f"{self.fixed},{fixed}".split(","))
        if verb == "start":
            self.start(argument, command)
        elif verb == "stop":
            for name in argument.split():
                self.processes[name].terminate()
            for name in argument.split():
                if (status := self.finish(name)) >= 0:  # A program without a handler has no status of its own.
                    self.keep("status", f"{name} after SIGTERM", str(status))
        elif verb == "until":
            self.until(argument, command)
        elif verb == "do":
            status, text = self.execute(command)
            if status not in (0, 200):
                raise StepError(f"status {status}: {text}{self.log('step', 'err')}")
        elif verb == "fixed":
            self.fixed = command
        elif verb == "help":
            self.help(command, names)
        else:
            self.observe(action.split(), command, names)

    def observe(self, readers: list[str], command: str, fixed: tuple[str, ...]) -> None:
        if "--json" in readers:
            readers.remove("--json")
            self.observe(["json"], f"{command} --json", fixed)
        if readers:
            status, text = self.execute(command)
            if status != 0 and not command.startswith(METHODS):
                self.errors[command] = f"status {status}: {self.log('step').strip()}"
            if not command.startswith("sh "):
                self.keep("status", command, str(status))
            for reader in readers:
                if reader not in READERS:
                    raise StepError(f"there is no reader {reader}")
                if reader != "status":
                    self.keep(reader, command, text, fixed)

    def help(self, command: str, fixed: tuple[str, ...]) -> None:
        _, text = self.execute(f"{command} -h")
        self.keep("help", command, text, fixed)
        for name in subcommands(text):
            self.help(f"{command} {name}", fixed)

    def until(self, pattern: str, command: str) -> None:
        """Repeats a command until its output matches. Named groups of the pattern become variables."""
        deadline, text = time.monotonic() + LIMIT, ""
        while time.monotonic() < deadline and all(process.poll() is None for process in self.processes.values()):
            with suppress(ConnectionError):
                text = self.execute(command)[1]
            if match := re.search(self.expand(pattern), text, re.DOTALL):
                self.variables |= match.groupdict()
                return
            time.sleep(0.05)
        raise StepError(f"the output never matched; the last one: {text[:2000]}{self.log('step', 'err')}")

    def keep(self, reader: str, step: str, text: str, fixed: tuple[str, ...] = ()) -> None:
        group = GROUPS.get(reader, "columns")
        if step.startswith(METHODS):
            group = "api" if "/api/" in step else "metrics"
        text = re.sub(r"127\.0\.0\.1:\d+", "ADDRESS", text.replace(str(self.folder), "DIR"))
        self.outputs.append(Output(group, re.sub(r"\{:\d+\}/api/v1", "", step), reader, text, fixed))

    def expand(self, text: str) -> str:
        text = re.sub(r"\{\+(\d+)\}", lambda match: str(self.port + int(match[1])), text)
        text = re.sub(r"\{:(\d+)\}", lambda match: f"127.0.0.1:{self.port + int(match[1])}", text)
        return re.sub(r"\{(\w+)\}", lambda match: self.variables.get(match[1], match[0]), text)

    def execute(self, command: str) -> tuple[int, str]:
        """Returns the exit status, HTTP status or response code, and the output."""
        if self.interrupted.is_set():
            raise StepError("interrupted")
        verb, *words = shlex.split(self.expand(command))
        if verb in METHODS:
            address, _, path = words[0].partition("/")
            with closing(http.client.HTTPConnection(address, timeout=LIMIT)) as connection:
                connection.request(verb, f"/{path}", "".join(words[1:]) or None, {"X-RaftMQ": "1"})
                response = connection.getresponse()
                return response.status, response.read().decode(errors="replace")
        if verb == "connect":
            self.client = Client(int(words[0]), LIMIT)
            return 0, ""
        if verb == "request" and self.client:
            return self.client.request(int(words[0]), words[1], "".join(words[2:])), ""
        self.start("step", command)
        return self.finish("step"), self.log("step", "out")

    def start(self, name: str, command: str) -> None:
        program, *arguments = shlex.split(self.expand(command))
        path = "sh" if program == "sh" else ROOT / program if "/" in program else self.programs / program
        with (self.folder / f"{name}.out").open("wb") as out, (self.folder / f"{name}.err").open("wb") as err:
            self.processes[name] = subprocess.Popen(
                [path, *arguments],
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=err,
                cwd=self.folder,
                env=self.environment,
            )

    def finish(self, name: str) -> int:
        try:
            self.processes[name].wait(LIMIT)
        except subprocess.TimeoutExpired:
            raise StepError(f"{name} did not end within {LIMIT} s") from None
        return self.processes.pop(name).returncode

    def log(self, name: str, stream: str = "err") -> str:
        file = self.folder / f"{name}.{stream}"
        return file.read_text("utf-8", errors="replace") if file.exists() else ""
