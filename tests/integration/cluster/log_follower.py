"""Run `docker service logs -f` in the background, and parse its output."""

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
from tests.support.waiting import TIMEOUT_SCALE

# Prints ten numbered lines per second, and exits on SIGTERM.
PRINT_COUNTER = (
    "busybox", "sh", "-c",
    "trap exit TERM; i=0; while i=$((i+1)); do echo line $i; usleep 100000; done",
)  # fmt: skip
_LINE = re.compile(r"(\S+)@\S+ +\| line (\d+)")


@dataclass
class LogFollower:
    """A running `docker service logs -f`. It names tasks SERVICE.SLOT.ID."""

    output_file: Path
    process: subprocess.Popen[bytes]

    def line_numbers(self) -> dict[str, list[int]]:
        """Return the line numbers received so far, by task and in order of arrival."""
        numbers: dict[str, list[int]] = defaultdict(list)
        for name, number in _LINE.findall(self.output_file.read_text(errors="replace")):
            numbers[name].append(int(number))
        return numbers

    def interrupt(self) -> str:
        """Stop the command with SIGINT, as ^C does; return its stderr."""
        self.process.send_signal(signal.SIGINT)
        self.process.wait(10 * TIMEOUT_SCALE)
        assert self.process.stderr is not None
        return self.process.stderr.read().decode()


def task_name(task: dict[str, Any], service: str) -> str:
    """Return the name that `docker service logs` prints for a task."""
    return f"{service}.{task['Slot']}.{task['ID']}"


@contextmanager
def follow_logs(manager: Host, service: str) -> Iterator[LogFollower]:
    """Follow a service's logs at a manager until the end of the block."""
    output_file = manager.root / f"followed-{service}"
    with output_file.open("wb") as file:
        process = subprocess.Popen(
            ["docker", "-H", manager.url, "service", "logs", "-f", "--no-trunc", service],
            stdout=file, stderr=subprocess.PIPE,
        )  # fmt: skip
    try:
        yield LogFollower(output_file, process)
    finally:
        process.kill()
        process.wait()
