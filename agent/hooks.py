"""The hooks through which a feature takes part in a node's life."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass, field, replace
from typing import Any

from agent.link.link import Link
from agent.link.messages import SessionMessage
from protos.skep.v1.dispatcher_pb2 import HeartbeatRequest, HeartbeatResponse
from skep.api.types.nodes import NodeDescription
from skep.process.supervisor import Loops


async def _do_nothing(*_arguments: object) -> None:
    pass


async def _keep(description: NodeDescription) -> NodeDescription:
    return description


@dataclass(frozen=True, slots=True)
class HeartbeatHooks:
    """A feature's part in heartbeats. Its errors are listed under `name`, and stop no heartbeat.

    schedule:  is given the seconds until the next heartbeat.
    """

    name: str
    schedule: Callable[[float], None] = lambda _delay_s: None
    fill: Callable[[HeartbeatRequest], None] = lambda _request: None
    on_response: Callable[[HeartbeatResponse], None] = lambda _response: None


@dataclass(frozen=True, slots=True, kw_only=True)
class Hooks:
    """A feature's part in one node. The node calls the features in the order of their list.

    A loop's name appears in `skep status` if it fails, and must be unique in the node.

    loops:           run with or without a session. One that ends is restarted after a back-off.
    session_loops:   returns the loops of a new session, which are restarted likewise.
    vital_loop:      the node cannot go on without it: if it ends, the daemon exits.
    vital_session_loop:  if it ends, the node registers again.
    start:           runs once, before the first session.
    on_settings:     applies a session message, before the node counts as joined. An error ends the
                     session, so work that may fail belongs in a loop.
    describe:        adds to the node's description.
    get_error:       returns the disk fault for which the node takes no tasks, or "".
    wait_for_networks:  waits until containers can attach to the swarm's networks.
    before_shutdown:  runs in the session, before a daemon stops together with its containers.
    has_host_state:  returns whether even a failed join has changed the host, so that it must leave.
    """

    loops: Loops = field(default_factory=dict)
    session_loops: Callable[[Link], Loops] = lambda _link: {}
    vital_loop: Callable[[], Coroutine[Any, Any, object]] | None = None
    vital_session_loop: Callable[[Link], Awaitable[object]] | None = None
    start: Callable[[], Awaitable[None]] = _do_nothing
    on_settings: Callable[[SessionMessage], Awaitable[None]] = _do_nothing
    heartbeat: HeartbeatHooks | None = None
    describe: Callable[[NodeDescription], Awaitable[NodeDescription]] = _keep
    get_error: Callable[[], str] = str
    wait_for_networks: Callable[[], Awaitable[None]] = _do_nothing
    before_shutdown: Callable[[Link], Awaitable[None]] = _do_nothing
    has_host_state: Callable[[], bool] = bool

    def with_loops(self, loops: Loops) -> Hooks:
        """Return these hooks with more loops."""
        return replace(self, loops={**self.loops, **loops})
