"""Encode progress for `POST /build`: as classic output, the image ID only, or BuildKit traces."""

from __future__ import annotations

import base64
from collections.abc import Mapping, Sequence
from typing import Protocol

from engine.builder.buildkit.progress import encode_trace
from engine.builder.classic.output import ClassicOutput
from engine.builder.progress.events import ProgressEvent, VertexStatus
from engine.builder.requests import STAGE_IDS
from skep.api.references import parse_normalized

_TRACE_AUX_ID = "moby.buildkit.trace"
_IMAGE_AUX_ID = "moby.image.id"
_SHORT_ID = slice(len("sha256:"), len("sha256:") + 12)


class ProgressWriter(Protocol):
    """Writes JSON progress messages to the client."""

    def report_step(self, status: str, item: str) -> None:
        """Write the status of a layer that is being pulled."""

    def report_bytes(self, status: str, item: str, current: int, total: int) -> None:
        """Write the download progress of a layer, in bytes."""

    def report_output(self, text: str) -> None:
        """Write text that the client displays unchanged."""

    def report_build_aux(self, value: object, item: str = "") -> None:
        """Write a machine-readable value in the `aux` field, with an optional `id`."""


class ProgressEncoder(Protocol):
    """Encodes progress events in one of the output formats."""

    def feed(self, events: Sequence[ProgressEvent]) -> None:
        """Encode progress events."""

    def fail(self) -> None:
        """Write the remaining output before an error."""

    def succeed(self, response: Mapping[str, str]) -> None:
        """Write the result, given the exporter response."""


def create_encoder(
    writer: ProgressWriter, output: ClassicOutput, *, wants_trace: bool, is_quiet: bool
) -> ProgressEncoder:
    """Return the encoder for the format that the client requested."""
    if is_quiet:
        return _QuietEncoder(writer, output)
    if wants_trace:
        return _TraceEncoder(writer)
    return _ClassicEncoder(writer, output)


def _get_image_id(response: Mapping[str, str]) -> str:
    """Return the ID of the exported image, or "" if there is none."""
    digest = response.get("containerimage.digest", "")
    return response.get("containerimage.config.digest", digest)


class _ClassicEncoder:
    """Writes the classic builder's output."""

    def __init__(self, writer: ProgressWriter, output: ClassicOutput) -> None:
        self._writer = writer
        self._output = output

    def feed(self, events: Sequence[ProgressEvent]) -> None:
        for event in events:
            if isinstance(event, VertexStatus) and event.name:  # pull progress, by layer ID
                self._write_pull_progress(event)
        for text in self._output.feed(events):
            self._writer.report_output(text)

    def _write_pull_progress(self, status: VertexStatus) -> None:
        if status.total:
            self._writer.report_bytes(status.name, status.id, status.current, status.total)
        else:
            self._writer.report_step(status.name, status.id)

    def fail(self) -> None:
        for text in self._output.fail():
            self._writer.report_output(text)

    def succeed(self, response: Mapping[str, str]) -> None:
        for text in self._output.finish():
            self._writer.report_output(text)
        for stage_id in filter(None, response.get(STAGE_IDS, "").split(",")):
            self._writer.report_build_aux({"ID": stage_id})
        if image_id := _get_image_id(response):
            self._writer.report_build_aux({"ID": image_id})
            self._writer.report_output(f"Successfully built {image_id[_SHORT_ID]}\n")
        for name in filter(None, response.get("image.name", "").split(",")):
            self._writer.report_output(f"Successfully tagged {parse_normalized(name).familiar}\n")


class _QuietEncoder:
    """Writes only the image ID, or the whole output if the build fails."""

    def __init__(self, writer: ProgressWriter, output: ClassicOutput) -> None:
        self._writer = writer
        self._output = output
        self._buffer: list[str] = []

    def feed(self, events: Sequence[ProgressEvent]) -> None:
        self._buffer += self._output.feed(events)

    def fail(self) -> None:
        for text in [*self._buffer, *self._output.fail()]:
            self._writer.report_output(text)

    def succeed(self, response: Mapping[str, str]) -> None:
        if image_id := _get_image_id(response):
            self._writer.report_output(f"{image_id}\n")


class _TraceEncoder:
    """Writes BuildKit's `StatusResponse` messages."""

    def __init__(self, writer: ProgressWriter) -> None:
        self._writer = writer

    def feed(self, events: Sequence[ProgressEvent]) -> None:
        for message in encode_trace(events):
            self._writer.report_build_aux(base64.b64encode(message).decode(), _TRACE_AUX_ID)

    def fail(self) -> None:
        """Write nothing: the traces already contain the error."""

    def succeed(self, response: Mapping[str, str]) -> None:
        if image_id := _get_image_id(response):
            self._writer.report_build_aux({"ID": image_id}, _IMAGE_AUX_ID)
