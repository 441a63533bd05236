"""Orders: commands from the leader to a node. The node responds to each by calling a manager."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from skep.api.types.logs import LogOptions, LogPosition


@dataclass(frozen=True, slots=True)
class SubscriptionMessage:
    """A message that tells a node to start, extend, resume or close a log subscription.

    positions: the log position from which to resume, by task id.
    """

    reading_id: str
    options: LogOptions
    task_ids: tuple[str, ...] = ()
    is_close: bool = False
    positions: Mapping[str, LogPosition] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class DialMessage:
    """A message that tells a node to open a tunnel to the manager at `address`."""

    manager_id: str
    address: str


Order = SubscriptionMessage | DialMessage
