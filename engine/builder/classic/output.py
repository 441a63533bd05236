"""Render progress in the classic builder's format: `Step 2/5 : RUN make`, one step at a time.

Source:  Docker Engine's response to `POST /build` without `version=2`.
"""

from __future__ import annotations

import codecs
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from engine.builder.dockerfile.instructions import Dockerfile, Instruction, Stage
from engine.builder.progress.events import (
    IMAGE_EXISTS,
    ProgressEvent,
    Vertex,
    VertexLog,
    VertexStatus,
    VertexWarning,
)
from skep.api.url_credentials import redact_credentials

_USING_CACHE_LINE = " ---> Using cache\n"
_STDERR = 2


@dataclass(slots=True)
class _StepState:
    """The latest vertex of a build step, and any output that has not been rendered yet."""

    vertex: Vertex
    pending: list[str] = field(default_factory=list)
    decoders: dict[int, codecs.IncrementalDecoder] = field(default_factory=dict)

    def buffer_output(self, event: VertexLog) -> None:
        """Buffer output until this step is rendered. Stderr is colored red."""
        if event.stream not in self.decoders:
            self.decoders[event.stream] = codecs.getincrementaldecoder("utf-8")("replace")
        if text := self.decoders[event.stream].decode(event.data):
            self.pending.append(f"\x1b[91m{text}\x1b[0m" if event.stream == _STDERR else text)


@dataclass(slots=True)
class _InstructionEntry:
    """A Dockerfile instruction, and the build steps that it produced.

    An instruction such as ENV has no step. It is shown as cached if the next instruction that
    creates a layer is cached.

    next_layer_steps: the steps of that next instruction. The list is empty if the target stage has
        no later layer; the instruction is then shown as cached if the image already existed. The
        value is None if the instruction has its own steps or, like FROM, is never shown as cached.
    next_layer_index: the index of that next instruction's entry, or -1.
    """

    text: str
    steps: list[_StepState]
    next_layer_steps: list[_StepState] | None = None
    next_layer_index: int = -1

    @property
    def is_complete(self) -> bool:
        """Whether the instruction's output is complete and its cache status is known."""
        if self.next_layer_steps is None:
            return all(step.vertex.completed_ns for step in self.steps)
        return bool(self.next_layer_steps) and all(
            step.vertex.started_ns for step in self.next_layer_steps
        )


class ClassicOutput:
    """Serializes the output of concurrent steps in Dockerfile order.

    The vertexes of all steps must be passed to `feed` before the first step starts. If `dockerfile`
    is None, as for a remote context, only instructions that produce layers are shown.
    """

    def __init__(
        self, dockerfile: Dockerfile | None, target: str = "", *, use_cache: bool = True
    ) -> None:
        self._dockerfile = dockerfile
        self._target = target
        self._use_cache = use_cache
        self._steps: dict[str, _StepState] = {}
        self._by_line: dict[int, list[_StepState]] = {}
        self._entries: list[_InstructionEntry] = []
        self._current = -1  # the index of the entry that is being rendered
        self._warnings: list[str] = []
        self._image_exists = False

    def feed(self, events: Iterable[ProgressEvent]) -> Iterator[str]:
        """Process progress events, and yield the text that can now be shown."""
        for event in events:
            if isinstance(event, Vertex) and event.lines != (0, 0):
                self._update_step(event)
            elif isinstance(event, VertexLog) and event.step in self._steps:
                self._steps[event.step].buffer_output(event)
            elif isinstance(event, VertexStatus) and event.id == IMAGE_EXISTS:
                self._image_exists = True
            elif isinstance(event, VertexWarning) and not event.url:  # skip lint warnings
                self._warnings.append(f"[Warning] {event.short}\n")
        if self._entries:
            yield from self._flush()

    def fail(self) -> Iterator[str]:
        """Yield the pending `Step N/M` lines up to the failed step. Step 1 is always shown."""
        self._ensure_entries()
        if not self._entries:
            return
        last = self._current
        if 0 <= self._current < len(self._entries):
            last = self._entries[self._current].next_layer_index
        while self._current < max(last, 0):
            self._current += 1
            yield self._format_heading()

    def finish(self) -> Iterator[str]:
        """Yield the remaining `Step N/M` lines after a successful build, then the warnings."""
        self._ensure_entries()
        yield from self._flush(is_finished=True)
        yield from self._warnings

    def _update_step(self, vertex: Vertex) -> None:
        if vertex.id in self._steps:
            self._steps[vertex.id].vertex = vertex
        else:
            state = self._steps[vertex.id] = _StepState(vertex)
            self._by_line.setdefault(vertex.lines[0], []).append(state)
        if vertex.started_ns:
            self._ensure_entries()

    def _ensure_entries(self) -> None:
        """Create an entry for each instruction of the stages being built, unless already done."""
        if self._entries:
            return
        if self._dockerfile is None:
            self._entries = [
                _InstructionEntry(steps[0].vertex.name.rpartition("] ")[2], steps)
                for steps in self._by_line.values()
            ]
            return
        stages = self._dockerfile.stages
        for number, stage in enumerate(stages):
            parts: list[Stage | Instruction] = [stage, *stage.instructions]
            entries = [
                _InstructionEntry(part.text, self._by_line.get(part.lines.first, []))
                for part in parts
            ]
            is_target = stage is stages[-1]
            if self._target:
                is_target = self._target.lower() in {stage.alias, str(number)}
            if is_target or any(entry.steps for entry in entries):
                self._add_stage(entries, is_target=is_target)

    def _add_stage(self, entries: list[_InstructionEntry], *, is_target: bool) -> None:
        """Append a stage's entries, and link each instruction without a step to the next layer."""
        layers = [entry.steps for entry in entries[1:] if entry.steps]
        next_layer_steps = [] if is_target or not layers else layers[-1]
        next_layer_index = -1
        for index in range(len(entries) - 1, 0, -1):
            entry = entries[index]
            if entry.steps:
                next_layer_steps, next_layer_index = entry.steps, len(self._entries) + index
            elif next_layer_steps or is_target:
                entry.next_layer_steps, entry.next_layer_index = next_layer_steps, next_layer_index
        self._entries += entries

    def _flush(self, *, is_finished: bool = False) -> Iterator[str]:
        while self._current < len(self._entries):
            if self._current >= 0:
                entry = self._entries[self._current]
                for step in entry.steps:
                    yield from step.pending
                    step.pending.clear()
                if not (is_finished or entry.is_complete):
                    return
                if self._is_cached(entry):
                    yield _USING_CACHE_LINE
            self._current += 1
            if self._current < len(self._entries):
                yield self._format_heading()

    def _is_cached(self, entry: _InstructionEntry) -> bool:
        if steps := entry.steps or entry.next_layer_steps:
            return all(step.vertex.is_cached for step in steps)
        return entry.next_layer_steps is not None and self._image_exists and self._use_cache

    def _format_heading(self) -> str:
        text = redact_credentials(self._entries[self._current].text)
        return f"Step {self._current + 1}/{len(self._entries)} : {text}\n"
