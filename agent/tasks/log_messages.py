"""Subscriptions to tasks' logs, the chunks that answer them, and their protobuf messages."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field

from protos.log_options import from_wire, kept_from_wire, positions_from_wire, positions_to_wire
from protos.skep.v1.logs_pb2 import LogsOrder, LogsPosition, LogsPublishRequest
from skep.api.types.monitoring.kept_logs import KeptLogSelector
from skep.api.types.monitoring.logs import LogOptions, LogPosition


@dataclass(frozen=True, slots=True)
class LogSubscriptionMessage:
    """Opens or closes a subscription to logs of this node's tasks.

    `positions` maps each task id to the position up to which the subscriber has already read.
    `kept` selects the logs for the entry of `task_ids` that stands for this node's kept logs.
    """

    subscription_id: str
    options: LogOptions
    task_ids: tuple[str, ...] = ()
    is_close: bool = False
    positions: Mapping[str, LogPosition] = field(default_factory=dict)
    kept: KeptLogSelector | None = None


@dataclass(frozen=True, slots=True)
class PublishLogsMessage:
    """A chunk of a task's log, or an error message in `problem`.

    `data` holds whole log frames, and `position` is the position in the log after them.
    No later message contains a line older than `watermark_ns`.
    """

    data: bytes = b""
    problem: str = ""
    task_id: str = ""
    position: LogPosition | None = None
    watermark_ns: int = 0


def subscription_from_wire(order: LogsOrder) -> LogSubscriptionMessage:
    """Convert an order of the leader that is not a request for a tunnel."""
    return LogSubscriptionMessage(
        order.reading_id,
        from_wire(order.options),
        tuple(order.task_ids),
        order.close,
        positions_from_wire(order.positions),
        kept_from_wire(order.kept),
    )


async def chunks_to_wire(
    session_id: str, subscription_id: str, messages: AsyncIterator[PublishLogsMessage]
) -> AsyncIterator[LogsPublishRequest]:
    """Yield the requests of one subscription's upload."""
    # The first message identifies the subscription, even if there is no output.
    yield LogsPublishRequest(reading_id=subscription_id, session_id=session_id)
    async for message in messages:
        yield LogsPublishRequest(
            reading_id=subscription_id,
            session_id=session_id,
            data=message.data,
            problem=message.problem,
            position=_position_to_wire(message),
            watermark_ns=message.watermark_ns,
        )


def _position_to_wire(message: PublishLogsMessage) -> LogsPosition | None:
    if message.position is None:
        return None
    return positions_to_wire({message.task_id: message.position})[0]
