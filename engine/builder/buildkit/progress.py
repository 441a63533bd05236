"""Convert progress events to BuildKit's `StatusResponse` messages."""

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

_MAX_MESSAGE_BYTES = 1 << 20  # per message; old clients accept at most 4 MB
_VERTEX_BYTES = 1 << 10  # a generous estimate, which also bounds the time to encode a message


def to_responses(news: Iterable[ProgressEvent]) -> Iterator[control_pb2.StatusResponse]:
    """Yield the events in order, in messages of limited size."""
    response, size = control_pb2.StatusResponse(), 0
    for event in news:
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


def encode_trace(news: Sequence[ProgressEvent]) -> Iterator[bytes]:
    """Yield the events as serialized `StatusResponse` messages."""
    return (response.SerializeToString() for response in to_responses(news))


def to_timestamp(at_ns: int) -> Timestamp | None:
    """Convert a time to a `Timestamp`, or to None if it is 0."""
    return Timestamp(seconds=at_ns // 10**9, nanos=at_ns % 10**9) if at_ns else None


def to_source_info(filename: str, source: bytes) -> SourceInfo:
    """Return a Dockerfile in the form that errors and warnings include it."""
    return SourceInfo(filename=filename, data=source, language="Dockerfile")


def to_ranges(lines: Sequence[LineRange]) -> list[Range]:
    """Convert line ranges to the form that errors and warnings use."""
    return [Range(start=Position(line=span.first), end=Position(line=span.last)) for span in lines]


def _to_vertex(news: Vertex) -> control_pb2.Vertex:
    return control_pb2.Vertex(
        digest=news.id,
        inputs=news.inputs,
        name=news.name,
        cached=news.is_cached,
        started=to_timestamp(news.started_ns),
        completed=to_timestamp(news.completed_ns),
        error=news.error,
    )


def _to_status(news: VertexStatus) -> control_pb2.VertexStatus:
    return control_pb2.VertexStatus(
        ID=news.id,
        vertex=news.step,
        name=news.name,
        current=news.current,
        total=news.total,
        timestamp=to_timestamp(news.at_ns),
        started=to_timestamp(news.started_ns),
        completed=to_timestamp(news.completed_ns),
    )


def _to_warning(news: VertexWarning) -> control_pb2.VertexWarning:
    return control_pb2.VertexWarning(
        vertex=news.step,
        level=news.level,
        short=news.short.encode(),
        detail=[line.encode() for line in news.detail],
        url=news.url,
        info=to_source_info(news.filename, news.source),
        ranges=to_ranges([LineRange(first, last) for first, last in news.lines]),
    )
