"""A build's news in the words of the first builder: `Step 2/5 : RUN make`, one step after another.

Source:  what `POST /build` of a current Docker answers without `version=2`.
"""

from __future__ import annotations

import codecs
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from api.url_credentials import redact_credentials
from engine.builder.dockerfile.instructions import Dockerfile, Instruction, Stage
from engine.builder.progress.events import (
    IMAGE_EXISTS,
    ProgressEvent,
    Vertex,
    VertexLog,
    VertexStatus,
    VertexWarning,
)

_CACHED = " ---> Using cache\n"
_STDERR = 2


@dataclass(slots=True)
class _Shown:
    """A step of the plan: its output as far as it was not shown, and how it ended."""

    news: Vertex
    waiting: list[str] = field(default_factory=list)
    decoders: dict[int, codecs.IncrementalDecoder] = field(default_factory=dict)

    def log(self, news: VertexLog) -> None:
        """Keep output until the step's turn; standard error is red."""
        if news.stream not in self.decoders:
            self.decoders[news.stream] = codecs.getincrementaldecoder("utf-8")("replace")
        if text := self.decoders[news.stream].decode(news.data):
            self.waiting.append(f"\x1b[91m{text}\x1b[0m" if news.stream == _STDERR else text)


@dataclass(slots=True)
class _Entry:
    """An instruction and its steps.

    An instruction without a step, such as ENV, counts as cached if the steps `cached_with` are:
    those of the next layer, which is the entry `next_layer`. After the target's last layer the
    list is empty, and the image decides. It is None if nothing decides, as for FROM.
    """

    text: str
    steps: list[_Shown]
    cached_with: list[_Shown] | None = None
    next_layer: int = -1

    @property
    def is_decided(self) -> bool:
        """Whether the output is complete, and the use of the cache is known."""
        if self.cached_with is None:
            return all(step.news.completed_ns for step in self.steps)
        return bool(self.cached_with) and all(step.news.started_ns for step in self.cached_with)


class ClassicOutput:
    """Puts the output of steps that run side by side into the order of the Dockerfile.

    All steps must be told of before the first one begins. Without a Dockerfile, which a remote
    context has, only instructions that make layers are shown.
    """

    def __init__(
        self, dockerfile: Dockerfile | None, target: str = "", *, uses_cache: bool = True
    ) -> None:
        self._dockerfile = dockerfile
        self._target = target
        self._uses_cache = uses_cache
        self._steps: dict[str, _Shown] = {}
        self._by_line: dict[int, list[_Shown]] = {}
        self._entries: list[_Entry] = []
        self._at = -1  # the entry whose output is shown
        self._warnings: list[str] = []
        self._image_exists = False

    def take(self, news: Iterable[ProgressEvent]) -> Iterator[str]:
        """Yield what there is to show after some news."""
        for each in news:
            if isinstance(each, Vertex) and each.lines != (0, 0):
                self._step(each)
            elif isinstance(each, VertexLog) and each.step in self._steps:
                self._steps[each.step].log(each)
            elif isinstance(each, VertexStatus) and each.id == IMAGE_EXISTS:
                self._image_exists = True
            elif isinstance(each, VertexWarning) and not each.url:  # build checks have a URL
                self._warnings.append(f"[Warning] {each.short}\n")
        if self._entries:
            yield from self._show()

    def fail(self) -> Iterator[str]:
        """Yield the headings up to the step that failed, or at least the first one."""
        self._begin()
        if not self._entries:
            return
        last = self._at
        if 0 <= self._at < len(self._entries):
            last = self._entries[self._at].next_layer
        while self._at < max(last, 0):
            self._at += 1
            yield self._heading()

    def finish(self) -> Iterator[str]:
        """Yield the headings that are left after a build that went well, then the warnings."""
        self._begin()
        yield from self._show(is_finished=True)
        yield from self._warnings

    def _step(self, news: Vertex) -> None:
        if news.id in self._steps:
            self._steps[news.id].news = news
        else:
            shown = self._steps[news.id] = _Shown(news)
            self._by_line.setdefault(news.lines[0], []).append(shown)
        if news.started_ns:
            self._begin()

    def _begin(self) -> None:
        """List the instructions of the stages that are built."""
        if self._entries:
            return
        if self._dockerfile is None:
            self._entries = [
                _Entry(shown[0].news.name.rpartition("] ")[2], shown)
                for shown in self._by_line.values()
            ]
            return
        stages = self._dockerfile.stages
        for number, stage in enumerate(stages):
            parts: list[Stage | Instruction] = [stage, *stage.instructions]
            entries = [_Entry(each.text, self._by_line.get(each.lines.first, [])) for each in parts]
            is_target = stage is stages[-1]
            if self._target:
                is_target = self._target.lower() in {stage.alias, str(number)}
            if is_target or any(entry.steps for entry in entries):
                self._add_stage(entries, is_target=is_target)

    def _add_stage(self, entries: list[_Entry], *, is_target: bool) -> None:
        """Append a stage's entries, each without a step linked to the layer that decides it."""
        layers = [entry.steps for entry in entries[1:] if entry.steps]
        deciding = [] if is_target or not layers else layers[-1]
        next_layer = -1
        for place in range(len(entries) - 1, 0, -1):
            entry = entries[place]
            if entry.steps:
                deciding, next_layer = entry.steps, len(self._entries) + place
            elif deciding or is_target:
                entry.cached_with, entry.next_layer = deciding, next_layer
        self._entries += entries

    def _show(self, *, is_finished: bool = False) -> Iterator[str]:
        while self._at < len(self._entries):
            if self._at >= 0:
                entry = self._entries[self._at]
                for step in entry.steps:
                    yield from step.waiting
                    step.waiting.clear()
                if not (is_finished or entry.is_decided):
                    return
                if self._is_cached(entry):
                    yield _CACHED
            self._at += 1
            if self._at < len(self._entries):
                yield self._heading()

    def _is_cached(self, entry: _Entry) -> bool:
        if steps := entry.steps or entry.cached_with:
            return all(step.news.is_cached for step in steps)
        return entry.cached_with is not None and self._image_exists and self._uses_cache

    def _heading(self) -> str:
        text = redact_credentials(self._entries[self._at].text)
        return f"Step {self._at + 1}/{len(self._entries)} : {text}\n"
