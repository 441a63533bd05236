"""The interface for deleting conntrack entries (flows) in network namespaces."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from enum import Flag, auto
from typing import Protocol

from skep.api.errors import SkepError


class FlowKind(Flag):
    """The kinds of flows to delete. Flows other than UDP are only deleted if DNAT was applied.

    DATAGRAMS:   UDP flows.
    UNANSWERED:  connections that have not received any reply yet.
    STUCK:       connections whose SYN or retransmitted data has timed out without a reply.
    STREAMS:     all connections.
    """

    DATAGRAMS = auto()
    UNANSWERED = auto()
    STUCK = auto()
    STREAMS = auto()
    ALL = DATAGRAMS | STREAMS


class TrackedFlows(Protocol):
    """The conntrack tables of network namespaces."""

    async def delete(
        self,
        namespace_paths: Sequence[str],
        targets: Collection[str],
        kinds: FlowKind,
        port: int = 0,
        *,
        skip_idle: bool = False,
    ) -> dict[str, SkepError]:
        """Delete flows to these addresses; their next packets are balanced again or refused.

        A nonzero `port` restricts the deletion to flows to that port. `skip_idle` avoids the costly
        conntrack dump in namespaces that have neither a UDP socket nor new TCP retransmissions.
        Deleted namespaces are ignored. Returns the errors by namespace.
        """
        ...

    async def reset(
        self, namespace_paths: Sequence[str], targets: Collection[str], ports: Collection[int] = ()
    ) -> dict[str, SkepError]:
        """Delete the DNAT flows to these addresses, and reset their clients' connections.

        `ports` limits this to flows with one of these original destination ports. Returns the
        errors by namespace.
        """
        ...
