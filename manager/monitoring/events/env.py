"""The dependencies of the cluster's event stream (`skep events`)."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from manager.state.replicated_store import ReplicatedStore
from protos.skep.v1.tunnel_pb2 import RequestHead
from protos.tunnel import TunnelStream
from skep.process.clock import Clock


@dataclass(frozen=True, slots=True)
class EventsEnv:
    """The sources of events: the local store, and the tunnels to the nodes.

    read_barrier:  waits until the store is current; raises if the leader is unreachable.
    open_stream:   sends a request to a node's daemon through its tunnel.
    """

    store: ReplicatedStore
    read_barrier: Callable[[], Awaitable[None]]
    open_stream: Callable[[str, RequestHead], Awaitable[TunnelStream]]
    clock: Clock
