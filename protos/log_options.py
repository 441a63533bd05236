"""Convert log options and log positions to and from protobuf messages."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

import msgspec

from protos.skep.v1.logs_pb2 import LogsOptions, LogsPosition
from skep.api.types.monitoring.kept_logs import KeptLogSelector
from skep.api.types.monitoring.logs import LogOptions, LogPosition


def to_wire(options: LogOptions) -> LogsOptions:
    """Convert log options to a message."""
    return LogsOptions(
        follow=options.follow,
        stdout=options.stdout,
        stderr=options.stderr,
        timestamps=options.timestamps,
        details=options.details,
        since_ns=options.since_ns,
        tail=-1 if options.tail is None else options.tail,
        until_ns=options.until_ns,
        search=options.search,
    )


def from_wire(message: LogsOptions) -> LogOptions:
    """Convert a message to log options."""
    return LogOptions(
        follow=message.follow,
        stdout=message.stdout,
        stderr=message.stderr,
        timestamps=message.timestamps,
        details=message.details,
        since_ns=message.since_ns,
        tail=None if message.tail < 0 else message.tail,
        until_ns=message.until_ns,
        search=message.search,
    )


def kept_to_wire(selector: KeptLogSelector | None) -> bytes:
    """Encode a selector of kept logs; None gives no bytes."""
    return b"" if selector is None else msgspec.json.encode(selector)


def kept_from_wire(data: bytes) -> KeptLogSelector | None:
    """Decode a selector of kept logs."""
    return msgspec.json.decode(data, type=KeptLogSelector) if data else None


def positions_to_wire(positions: Mapping[str, LogPosition]) -> list[LogsPosition]:
    """Convert a map from task id to log position to a list of messages."""
    return [
        LogsPosition(task_id=task_id, moment_ns=position.moment_ns, count=position.count)
        for task_id, position in positions.items()
    ]


def positions_from_wire(messages: Iterable[LogsPosition]) -> dict[str, LogPosition]:
    """Convert a list of messages to a map from task id to log position."""
    return {message.task_id: LogPosition(message.moment_ns, message.count) for message in messages}
