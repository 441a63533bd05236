"""Start and inspect the drain of a node."""

from __future__ import annotations

from typing import Final

from manager.orchestrator.drain.core.lifecycle import request_drain
from manager.orchestrator.drain.core.status import describe_drain
from manager.routing.env import ClusterEnv
from manager.state.core.tables import NODES
from manager.state.core.transaction import Transaction
from manager.state.refs import resolve
from skep.api.errors import InvalidArgument
from skep.api.types.nodes import DrainRequest, DrainStatus
from skep.process.times import DAY_NS

_MAX_DEADLINE_NS: Final = 7 * DAY_NS


async def drain_node(env: ClusterEnv, ref: str, request: DrainRequest) -> DrainStatus:
    """Drain a node, and let its jobs finish. For a running drain, only the deadline can change.

    Errors:  NoSuchNode, AmbiguousRef, InvalidArgument.
    """
    check_request(request)

    def change(tx: Transaction) -> str:
        node = resolve(NODES, tx.nodes, ref)
        if (drained := request_drain(node, request, tx.now_ns)) is not node:
            tx.nodes.update(drained)
        return node.id

    return inspect_drain(env, await env.store.update(change))


def inspect_drain(env: ClusterEnv, ref: str) -> DrainStatus:
    """Return the status of a node's last drain. Errors: NoSuchNode, AmbiguousRef."""
    view = env.store.view()
    return describe_drain(view, resolve(NODES, view.nodes, ref))


def check_request(request: DrainRequest) -> None:
    """Reject a deadline that is out of range. Errors: InvalidArgument."""
    if request.Deadline is not None and not 0 <= request.Deadline <= _MAX_DEADLINE_NS:
        raise InvalidArgument("the deadline of a drain must be between 0 and 7 days from now")
