"""Keep the state of one build's steps, and describe its progress and its failure."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final

from skep.api.types.deploys.stack_builds import BuildFailed, StepOutput, StepState

_TAIL_BYTES: Final = 16 << 10
_TAIL_LINES: Final = 40
_MAX_NAME_LENGTH: Final = 120
_METADATA_STEP: Final = "[internal] load metadata for "
_CONTROL_SEQUENCE: Final = re.compile(r"\x1b\[[0-9;?]*[a-zA-Z]")


@dataclass(slots=True)
class _Step:
    state: StepState
    output: bytes = b""

    @property
    def name(self) -> str:
        name = " ".join(self.state.Name.removeprefix("[internal] ").split())
        return name if len(name) <= _MAX_NAME_LENGTH else f"{name[:_MAX_NAME_LENGTH]}..."

    def list_lines(self) -> list[str]:
        """Return the last lines of the output, as a terminal would have left them."""
        text = _CONTROL_SEQUENCE.sub("", self.output.decode(errors="replace")).rstrip()
        lines = [line.rstrip("\r").rpartition("\r")[2] for line in text.split("\n")]
        return lines if text else []


class BuildLog:
    """The steps of a build, each with the end of its output."""

    def __init__(self) -> None:
        self._steps: dict[str, _Step] = {}

    def apply(self, message: StepState | StepOutput) -> None:
        """Record a step's new state or output."""
        if isinstance(message, StepState):
            self._steps.setdefault(message.ID, _Step(message)).state = message
        elif (step := self._steps.get(message.ID)) is not None:
            step.output = (step.output + message.Data)[-_TAIL_BYTES:]

    def list_running(self, *, is_live: bool) -> list[str]:
        """Return the running steps. A live display also gets internal steps, and output."""
        lines = []
        for step in self._steps.values():
            if not step.state.IsDone and (is_live or not step.state.IsInternal):
                output = step.list_lines()[-1:] if is_live else []
                lines += [step.name, *(f"  | {line}" for line in output)]
        return lines

    def summarize(self) -> str:
        """Return the number of steps, and how many of them were cached."""
        states = [step.state for step in self._steps.values() if not step.state.IsInternal]
        cached_count = sum(state.IsCached for state in states)
        return f"{len(states)} step{'' if len(states) == 1 else 's'}, {cached_count} cached"

    def find_failed_base_image(self) -> str:
        """Return the base image that the node could not get; "" if there is none."""
        names = (step.state.Name for step in self._steps.values() if step.state.HasFailed)
        return next((n[len(_METADATA_STEP) :] for n in names if n.startswith(_METADATA_STEP)), "")

    def describe_failure(self, failure: BuildFailed, dockerfile: str, source: bytes) -> list[str]:
        """Return the failed step with the end of its output, or else its line, and the error."""
        lines = []
        for step in self._steps.values():
            if step.state.HasFailed:
                output = step.list_lines()
                lines += [step.name, *(["| ..."] if len(output) > _TAIL_LINES else [])]
                lines += [f"| {line}" for line in output[-_TAIL_LINES:]]
        if failure.Line and not lines:
            quoted = source.split(b"\n")[failure.Line - 1 : failure.Line]
            lines = [line.decode(errors="replace").strip()[:_MAX_NAME_LENGTH] for line in quoted]
        place = f"{dockerfile}:{failure.Line}: " if failure.Line else ""
        return [*lines, *f"{place}{failure.Message}".split("\n")]
