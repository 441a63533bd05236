"""Run the hooks of a node's features, so that an optional one never ends a vital one."""

from __future__ import annotations

from collections.abc import Awaitable, Iterable, Sequence
from functools import partial

from agent.hooks import Hooks
from agent.link.link import Link, run_if_supported
from agent.link.messages import SessionMessage
from protos import calls
from protos.skep.v1.dispatcher_pb2 import HeartbeatRequest
from skep.api.errors import SkepError
from skep.api.types.nodes import NodeDescription
from skep.process.supervisor import Loop, Loops, LoopSupervisor


class NodeFeatures:
    """Calls each hook of all features, in their order."""

    def __init__(self, features: Sequence[Hooks], supervisor: LoopSupervisor) -> None:
        self._features = features
        self._supervisor = supervisor
        self._has_settings = False
        self._heartbeats = [hooks.heartbeat for hooks in features if hooks.heartbeat is not None]
        self.vital_loops = [hooks.vital_loop for hooks in features if hooks.vital_loop is not None]
        self.loops = merge_loops(hooks.loops for hooks in features)

    @property
    def error_message(self) -> str:
        """The first error that keeps the node from accepting tasks; "" if there is none."""
        return next(filter(None, (hooks.get_error() for hooks in self._features)), "")

    @property
    def has_host_state(self) -> bool:
        """Whether a feature has changed the host, so that even a failed join must leave."""
        return self._has_settings or any(hooks.has_host_state() for hooks in self._features)

    async def start(self) -> None:
        """Prepare the first session."""
        for hooks in self._features:
            with self._supervisor.isolate("start"):
                await hooks.start()

    async def describe(self, description: NodeDescription) -> NodeDescription:
        """Return a description with the features' additions."""
        for hooks in self._features:
            with self._supervisor.isolate("description"):
                description = await hooks.describe(description)
        return description

    async def apply_settings(self, message: SessionMessage) -> None:
        """Apply a session message."""
        self._has_settings = True
        for hooks in self._features:
            await hooks.on_settings(message)

    async def wait_for_networks(self) -> None:
        """Wait until containers can attach to the swarm's networks."""
        for hooks in self._features:
            await hooks.wait_for_networks()

    async def prepare_shutdown(self, link: Link) -> None:
        """Prepare the stop of the node's containers."""
        for hooks in self._features:
            with self._supervisor.isolate("shutdown"):
                await hooks.before_shutdown(link)

    def start_session(self, link: Link) -> list[Awaitable[object]]:
        """Return the work of a new session. Only that of vital loops ever ends."""
        loops = merge_loops(hooks.session_loops(link) for hooks in self._features)
        optional = {name: partial(run_if_supported, loop) for name, loop in loops.items()}
        vital = (hooks.vital_session_loop for hooks in self._features)
        return [self._supervisor.run(optional, SkepError), *(run(link) for run in vital if run)]

    def schedule_heartbeat(self, delay_s: float) -> None:
        """Announce the time until the next heartbeat."""
        for hooks in self._heartbeats:
            with self._supervisor.isolate(hooks.name):
                hooks.schedule(delay_s)

    async def send_heartbeat(self, link: Link) -> float:
        """Send a heartbeat with the features' samples; return the period until the next."""
        request = HeartbeatRequest(session_id=link.session_id)
        for hooks in self._heartbeats:
            with self._supervisor.isolate(hooks.name):
                hooks.fill(request)
        response = await link.call(calls.HEARTBEAT, request)
        for hooks in self._heartbeats:
            with self._supervisor.isolate(hooks.name):
                hooks.on_response(response)
        return response.period_ms / 1000


def merge_loops(groups: Iterable[Loops]) -> dict[str, Loop]:
    """Return the loops of all groups. Their names must differ."""
    merged: dict[str, Loop] = {}
    for loops in groups:
        assert merged.keys().isdisjoint(loops), loops
        merged |= loops
    return merged
