"""A build's news as BuildKit's clients are shown them."""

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

_LIMIT_BYTES = 1 << 20  # of a message; old clients take 4 MB
_STEP_BYTES = 1 << 10  # a generous estimate, which also bounds the time to encode a message


def to_responses(news: Iterable[ProgressEvent]) -> Iterator[control_pb2.StatusResponse]:
    """Yield news as messages, in order and none of them too long."""
    response, size = control_pb2.StatusResponse(), 0
    for each in news:
        match each:
            case Vertex():
                response.vertexes.append(_vertex(each))
                size += len(each.name) + len(each.error) + _STEP_BYTES
            case VertexStatus():
                response.statuses.append(_status(each))
            case VertexLog():
                response.logs.append(
                    control_pb2.VertexLog(
                        vertex=each.step,
                        timestamp=moment(each.at_ns),
                        stream=each.stream,
                        msg=each.data,
                    )
                )
                size += len(each.data)
            case VertexWarning():
                response.warnings.append(_warning(each))
                size += len(each.source) + len(each.short)
        if size >= _LIMIT_BYTES:
            yield response
            response, size = control_pb2.StatusResponse(), 0
    yield response


def trace(news: Sequence[ProgressEvent]) -> Iterator[bytes]:
    """Yield news as encoded messages."""
    return (response.SerializeToString() for response in to_responses(news))


def moment(at_ns: int) -> Timestamp | None:
    """Return a time as messages have it, None for 0."""
    return Timestamp(seconds=at_ns // 10**9, nanos=at_ns % 10**9) if at_ns else None


def source_info(filename: str, source: bytes) -> SourceInfo:
    """Return a file as errors and warnings carry it."""
    return SourceInfo(filename=filename, data=source, language="Dockerfile")


def ranges(lines: Sequence[LineRange]) -> list[Range]:
    """Return lines as errors and warnings carry them."""
    return [Range(start=Position(line=each.first), end=Position(line=each.last)) for each in lines]


def _vertex(news: Vertex) -> control_pb2.Vertex:
    return control_pb2.Vertex(
        digest=news.id,
        inputs=news.inputs,
        name=news.name,
        cached=news.is_cached,
        started=moment(news.started_ns),
        completed=moment(news.completed_ns),
        error=news.error,
    )


def _status(news: VertexStatus) -> control_pb2.VertexStatus:
    return control_pb2.VertexStatus(
        ID=news.id,
        vertex=news.step,
        name=news.name,
        current=news.current,
        total=news.total,
        timestamp=moment(news.at_ns),
        started=moment(news.started_ns),
        completed=moment(news.completed_ns),
    )


def _warning(news: VertexWarning) -> control_pb2.VertexWarning:
    return control_pb2.VertexWarning(
        vertex=news.step,
        level=news.level,
        short=news.short.encode(),
        detail=[each.encode() for each in news.detail],
        url=news.url,
        info=source_info(news.filename, news.source),
        ranges=ranges([LineRange(first, last) for first, last in news.lines]),
    )
