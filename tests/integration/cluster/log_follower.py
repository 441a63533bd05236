"""`docker service logs -f`, running all along, and what it has shown."""

from __future__ import annotations

import re
import signal
import subprocess
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.integration.cluster.host import Host
from tests.integration.node.node import TIMEOUT_SCALE

# Numbers its lines, ten a second, and ends when it is asked to.
PRINT_COUNTER = (
    "busybox", "sh", "-c",
    "trap exit TERM; i=0; while i=$((i+1)); do echo line $i; usleep 100000; done",
)  # fmt: skip
_LINE = re.compile(r"(\S+)@\S+ +\| line (\d+)")


@dataclass
class LogFollower:
    """What was shown so far; a task is called as the command calls it: service.slot.id."""

    output_file: Path
    process: subprocess.Popen[bytes]

    def line_numbers(self) -> dict[str, list[int]]:
        """Return the numbers of the lines, by task, in the order that they came."""
        found: dict[str, list[int]] = defaultdict(list)
        for name, number in _LINE.findall(self.output_file.read_text(errors="replace")):
            found[name].append(int(number))
        return found

    def interrupt(self) -> str:
        """End the command as a user does, by ^C; return what it complained of."""
        self.process.send_signal(signal.SIGINT)
        self.process.wait(10 * TIMEOUT_SCALE)
        assert self.process.stderr is not None
        return self.process.stderr.read().decode()


def task_name(task: dict[str, Any], service: str) -> str:
    """Return what the command calls a task of a service."""
    return f"{service}.{task['Slot']}.{task['ID']}"


@contextmanager
def follow_logs(manager: Host, service: str) -> Iterator[LogFollower]:
    """Follow a service's logs at a manager until the end of the block."""
    out = manager.root / f"followed-{service}"
    with out.open("wb") as file:
        process = subprocess.Popen(
            ["docker", "-H", manager.url, "service", "logs", "-f", "--no-trunc", service],
            stdout=file, stderr=subprocess.PIPE,
        )  # fmt: skip
    try:
        yield LogFollower(out, process)
    finally:
        process.kill()
        process.wait()
