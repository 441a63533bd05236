"""Commands of build steps. They run without a monitor, and end with the daemon."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol

from engine.settings import RuntimeBinary

Output = Callable[[int, bytes], None]
"""Takes the stream (1 stdout, 2 stderr) and the output written to it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class StepOrder:
    """A command: `bundle` holds its config.json, and gets `files`, which are texts by name."""

    container_id: str
    bundle: Path
    runtime: RuntimeBinary
    files: Mapping[str, str] = field(default_factory=dict)


class StepRunner(Protocol):
    """Runs containers in the foreground."""

    async def run(self, order: StepOrder, output: Output) -> int:
        """Run a command; return its exit code after all output was passed on.

        A cancelled call kills the container and returns once it has ended.
        Errors:  RuntimeFailed if the command could not start.
        """
