"""Connection tracking in the namespaces of networks."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from enum import Flag, auto
from typing import Protocol

from api.errors import SkepError


class FlowKind(Flag):
    """Kinds of flows to delete. Streams are included only if their address was translated.

    UNANSWERED streams have had no reply so far. STUCK streams have had no reply for a while, to
    their SYN or to retransmitted data.
    """

    DATAGRAMS = auto()
    UNANSWERED = auto()
    STUCK = auto()
    STREAMS = auto()
    ALL = DATAGRAMS | STREAMS


class TrackedFlows(Protocol):
    """Flows in the connection tracking of network namespaces."""

    async def delete(
        self,
        namespace_paths: Sequence[str],
        targets: Collection[str],
        kinds: FlowKind,
        port: int = 0,
        *,
        by_sockets: bool = False,
    ) -> dict[str, SkepError]:
        """Delete flows to these addresses; their next packets are balanced again or refused.

        A port other than 0 limits this to flows to that port. `by_sockets` skips namespaces without
        a socket that could send datagrams or is retransmitting, which is much cheaper than
        listing flows. A deleted namespace has no flows. Returns the errors by namespace.
        """
        ...

    async def reset(
        self, namespace_paths: Sequence[str], targets: Collection[str], ports: Collection[int] = ()
    ) -> dict[str, SkepError]:
        """Delete the translated flows to these addresses, and reset their clients' connections.

        `ports` limits this to flows with one of these original destination ports. Returns the
        errors by namespace.
        """
        ...
