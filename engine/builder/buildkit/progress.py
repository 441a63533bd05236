"""Convert progress events to the vertexes, statuses, logs and warnings of `Control.Status`."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from google.protobuf.timestamp_pb2 import Timestamp

from engine.builder.dockerfile.instructions import LineRange
from engine.builder.progress.events import (
    ProgressEvent,
    Vertex,
    VertexLog,
    VertexStatus,
    VertexWarning,
)
from protos.buildkit import control_pb2
from protos.buildkit.operations_pb2 import Position, Range, SourceInfo
from skep.process.times import SECOND_NS

_MAX_MESSAGE_BYTES = 1 << 20  # per message; old clients accept at most 4 MB
_VERTEX_BYTES = 1 << 10  # size of a vertex, overestimated to bound a message's encoding time


def to_status_responses(events: Iterable[ProgressEvent]) -> Iterator[control_pb2.StatusResponse]:
    """Yield the events in order, in messages of limited size."""
    response, size = control_pb2.StatusResponse(), 0
    for event in events:
        match event:
            case Vertex():
                response.vertexes.append(_to_vertex(event))
                size += len(event.name) + len(event.error) + _VERTEX_BYTES
            case VertexStatus():
                response.statuses.append(_to_status(event))
            case VertexLog():
                response.logs.append(
                    control_pb2.VertexLog(
                        vertex=event.step,
                        timestamp=to_timestamp(event.at_ns),
                        stream=event.stream,
                        msg=event.data,
                    )
                )
                size += len(event.data)
            case VertexWarning():
                response.warnings.append(_to_warning(event))
                size += len(event.source) + len(event.short)
        if size >= _MAX_MESSAGE_BYTES:
            yield response
            response, size = control_pb2.StatusResponse(), 0
    yield response


def encode_trace(events: Sequence[ProgressEvent]) -> Iterator[bytes]:
    """Yield the events as serialized `StatusResponse` messages."""
    return (response.SerializeToString() for response in to_status_responses(events))


def to_timestamp(at_ns: int) -> Timestamp | None:
    """Convert nanoseconds since the epoch to a `Timestamp`; return None for 0 (unset)."""
    return Timestamp(seconds=at_ns // SECOND_NS, nanos=at_ns % SECOND_NS) if at_ns else None


def to_source_info(filename: str, source: bytes) -> SourceInfo:
    """Return the `SourceInfo` message that attaches a Dockerfile to an error or a warning."""
    return SourceInfo(filename=filename, data=source, language="Dockerfile")


def to_ranges(lines: Sequence[LineRange]) -> list[Range]:
    """Convert line ranges to the form that errors and warnings use."""
    return [Range(start=Position(line=span.first), end=Position(line=span.last)) for span in lines]


def _to_vertex(vertex: Vertex) -> control_pb2.Vertex:
    return control_pb2.Vertex(
        digest=vertex.id,
        inputs=vertex.inputs,
        name=vertex.name,
        cached=vertex.is_cached,
        started=to_timestamp(vertex.started_ns),
        completed=to_timestamp(vertex.completed_ns),
        error=vertex.error,
    )


def _to_status(status: VertexStatus) -> control_pb2.VertexStatus:
    return control_pb2.VertexStatus(
        ID=status.id,
        vertex=status.step,
        name=status.name,
        current=status.current,
        total=status.total,
        timestamp=to_timestamp(status.at_ns),
        started=to_timestamp(status.started_ns),
        completed=to_timestamp(status.completed_ns),
    )


def _to_warning(warning: VertexWarning) -> control_pb2.VertexWarning:
    return control_pb2.VertexWarning(
        vertex=warning.step,
        level=warning.level,
        short=warning.short.encode(),
        detail=[line.encode() for line in warning.detail],
        url=warning.url,
        info=to_source_info(warning.filename, warning.source),
        ranges=to_ranges([LineRange(first, last) for first, last in warning.lines]),
    )
