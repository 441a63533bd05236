"""The dependencies of the event stream."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from manager.state.replicated_store import ReplicatedStore
from protos.skep.v1.tunnel_pb2 import RequestHead
from protos.tunnel import TunnelStream
from skep.process.clock import Clock


@dataclass(frozen=True, slots=True)
class EventsEnv:
    """The local store, `Leadership.read_barrier`, and `Tunnels.open`."""

    store: ReplicatedStore
    read_barrier: Callable[[], Awaitable[None]]
    open_stream: Callable[[str, RequestHead], Awaitable[TunnelStream]]
    clock: Clock
