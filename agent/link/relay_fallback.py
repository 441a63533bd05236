"""Relay the node's connections to the leader through a follower while the direct link is down."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager

import structlog

from agent.host.core.addresses import split_host_port
from agent.link.connection import RelayRoute, Relays
from skep.api.errors import SkepError, Unavailable, Unsupported
from skep.api.types.monitoring.node_health import NodeProblem
from skep.pki.channels import Credentials
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

_CHECK_INTERVAL_S = 1.5
# Consecutive successful checks needed to leave the relay, so that a flapping link is not used.
_SUCCESS_THRESHOLD = 3


class RelayUnavailable(Unavailable):
    """The leader is unreachable, both directly and through the follower that sent the redirect."""

    def __init__(self, leader_address: str, relay_address: str, error: SkepError) -> None:
        is_old_release = isinstance(error, Unsupported)
        reason = "it runs a release before 0.4.0" if is_old_release else error.message
        super().__init__(
            f"failed to connect to the leader at {leader_address}, and the manager at "
            f"{relay_address} does not relay: {reason}"
        )


class RelayFallback:
    """Holds the current session's relay route to the leader, if the direct link is down."""

    def __init__(self, relays: Relays, clock: Clock) -> None:
        self._relays = relays
        self._clock = clock
        self._route: RelayRoute | None = None

    @property
    def is_active(self) -> bool:
        """Whether a follower carries the current session."""
        return self._route is not None

    @asynccontextmanager
    async def open(
        self, relay_address: str, leader_address: str, credentials: Credentials
    ) -> AsyncIterator[None]:
        """Relay new connections to the leader while the block runs. Errors: RelayUnavailable."""
        async with AsyncExitStack() as stack:
            try:
                self._route = await stack.enter_async_context(
                    self._relays.open(relay_address, leader_address, credentials)
                )
            except SkepError as error:
                raise RelayUnavailable(leader_address, relay_address, error) from error
            log.warning("session.relayed", leader=leader_address, through=relay_address)
            try:
                yield
            finally:
                self._route = None

    async def close(self) -> None:
        """Close relayed connections that outlived their route, such as tunnels."""
        await self._relays.close()

    def resolve(self, address: str) -> str:
        """Return the address to dial for a manager."""
        route = self._route
        return route.dial_address if route and route.leader_address == address else address

    async def wait_for_direct_link(
        self, is_leader_reachable: Callable[[], Awaitable[bool]], extra_delay_s: float
    ) -> None:
        """Wait until the direct link passes several consecutive checks."""
        successes = 0
        while successes < _SUCCESS_THRESHOLD:
            await self._clock.sleep(_CHECK_INTERVAL_S + extra_delay_s)
            successes = successes + 1 if await is_leader_reachable() else 0
        log.info("session.direct_again")

    def list_problems(self) -> list[NodeProblem]:
        """Return the warning about the broken link, while the node uses a relay."""
        if (route := self._route) is None:
            return []
        host, port = split_host_port(route.leader_address, 0)
        node, leader = route.node_name, route.leader_name
        message = (
            f"{node} cannot reach the leader {leader} at {host}, TCP port {port}, and keeps its "
            f"session through {route.relay_name}: allow that port from {node} to {leader}, and "
            "check the routes in both directions"
        )
        return [NodeProblem(reason="leader-relayed", message=message, is_error=False)]
