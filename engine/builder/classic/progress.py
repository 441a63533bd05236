"""What clients of `POST /build` are told: lines to read, an id alone, or BuildKit's news."""

from __future__ import annotations

import base64
from collections.abc import Mapping, Sequence
from typing import Protocol

from api.references import parse_normalized
from engine.builder.buildkit.deferred import Trace
from engine.builder.classic.output import ClassicOutput
from engine.builder.progress.events import ProgressEvent, VertexStatus
from engine.builder.requests import STAGE_IDS

_TRACE = "moby.buildkit.trace"
_IMAGE_ID = "moby.image.id"
_SHORT_ID = slice(len("sha256:"), len("sha256:") + 12)


class ProgressWriter(Protocol):
    """Lines to a client."""

    def report_step(self, status: str, item: str) -> None:
        """Send what step a layer is at."""

    def report_bytes(self, status: str, item: str, current: int, total: int) -> None:
        """Send how far a layer is, in bytes."""

    def show(self, text: str) -> None:
        """Send output that is shown as it is."""

    def give(self, value: object, item: str = "") -> None:
        """Send a value for programs, and what it is of."""


class Teller(Protocol):
    """Turns news into answers."""

    def take(self, news: Sequence[ProgressEvent]) -> None:
        """Tell of news."""

    def fail(self) -> None:
        """Tell what is left to say before an error."""

    def succeed(self, response: Mapping[str, str]) -> None:
        """Tell of the result. `response` is the exporter's."""


def teller_of(
    answers: ProgressWriter,
    output: ClassicOutput,
    trace: Trace | None,
    *,
    is_quiet: bool,
) -> Teller:
    """Return what tells a client as it wants to hear."""
    if is_quiet:
        return _Quiet(answers, output)
    if trace is not None:
        return _Tracing(answers, trace)
    return _Talking(answers, output)


def _image_id(response: Mapping[str, str]) -> str:
    """Return the id of the image that was made, "" if none was."""
    digest = response.get("containerimage.digest", "")
    return response.get("containerimage.config.digest", digest)


class _Talking:
    """Tells in the words of the first builder."""

    def __init__(self, answers: ProgressWriter, output: ClassicOutput) -> None:
        self._answers = answers
        self._output = output

    def take(self, news: Sequence[ProgressEvent]) -> None:
        for each in news:
            if isinstance(each, VertexStatus) and each.name:  # of a pull: its id is a layer's
                self._move(each)
        for text in self._output.take(news):
            self._answers.show(text)

    def _move(self, status: VertexStatus) -> None:
        if status.total:
            self._answers.report_bytes(status.name, status.id, status.current, status.total)
        else:
            self._answers.report_step(status.name, status.id)

    def fail(self) -> None:
        for text in self._output.fail():
            self._answers.show(text)

    def succeed(self, response: Mapping[str, str]) -> None:
        for text in self._output.finish():
            self._answers.show(text)
        for stage_id in filter(None, response.get(STAGE_IDS, "").split(",")):
            self._answers.give({"ID": stage_id})
        if image_id := _image_id(response):
            self._answers.give({"ID": image_id})
            self._answers.show(f"Successfully built {image_id[_SHORT_ID]}\n")
        for name in filter(None, response.get("image.name", "").split(",")):
            self._answers.show(f"Successfully tagged {parse_normalized(name).familiar}\n")


class _Quiet:
    """Tells the id alone, and everything only when the build fails."""

    def __init__(self, answers: ProgressWriter, output: ClassicOutput) -> None:
        self._answers = answers
        self._output = output
        self._kept: list[str] = []

    def take(self, news: Sequence[ProgressEvent]) -> None:
        self._kept += self._output.take(news)

    def fail(self) -> None:
        for text in [*self._kept, *self._output.fail()]:
            self._answers.show(text)

    def succeed(self, response: Mapping[str, str]) -> None:
        if image_id := _image_id(response):
            self._answers.show(f"{image_id}\n")


class _Tracing:
    """Tells in BuildKit's form."""

    def __init__(self, answers: ProgressWriter, trace: Trace) -> None:
        self._answers = answers
        self._trace = trace

    def take(self, news: Sequence[ProgressEvent]) -> None:
        for message in self._trace(news):
            self._answers.give(base64.b64encode(message).decode(), _TRACE)

    def fail(self) -> None:
        """Say nothing more."""

    def succeed(self, response: Mapping[str, str]) -> None:
        if image_id := _image_id(response):
            self._answers.give({"ID": image_id}, _IMAGE_ID)
