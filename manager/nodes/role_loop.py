"""Node promotion and demotion: reconcile actual roles and Raft membership with `spec.Role`."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress

import structlog

from manager.nodes.core.roles import (
    RemoveMember,
    TransferLeadership,
    UpdateNode,
    demote,
    plan,
    reconcile_role,
)
from manager.raft.core.managers import RaftMember
from manager.raft.members import RaftMembers
from manager.state.core.errors import LaggedBehind
from manager.state.core.query import View
from manager.state.core.tables import NODES
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.node import Node
from manager.state.replicated_store import ReplicatedStore
from skep.api.cluster_errors import QuorumLoss
from skep.api.errors import Conflict, Unavailable
from skep.api.types.nodes import NodeRole
from skep.process.clock import compute_poll_delay_s

log = structlog.get_logger(__name__)

# Polling interval: Raft membership changes and rejected actions produce no store event.
_POLL_S = 1.0


class RoleLoop:
    """The role manager. Runs on the leader, whose node is `node_id`."""

    def __init__(self, node_id: str, store: ReplicatedStore, members: RaftMembers) -> None:
        self._node_id = node_id
        self._store = store
        self._members = members

    async def run(self) -> None:
        """Reconcile roles until cancelled."""
        while True:
            with suppress(LaggedBehind), self._store.watch(WatchFilter(NODES)) as changes:
                while True:
                    while await self.reconcile():
                        pass
                    await changes.wait_for_change(compute_poll_delay_s(self._store.clock, _POLL_S))

    async def reconcile(self) -> bool:
        """Apply the planned actions; return whether any succeeded, since more may then be due.

        Failed actions are retried on a later call.
        """
        members = await self._members.list_from_leader()
        has_progressed = False
        for action in plan(_find_candidates(self._store.view(), members), members, self._node_id):
            try:
                await self._apply(action)
            except (Conflict, QuorumLoss, Unavailable) as error:
                log.info("roles.postponed", action=repr(action), reason=error.message)
            else:
                # After transferring leadership this manager has nothing more to do.
                has_progressed = not isinstance(action, TransferLeadership)
        return has_progressed

    async def _apply(self, action: UpdateNode | RemoveMember | TransferLeadership) -> None:
        match action:
            case UpdateNode(node_id=node_id):
                member = {m.node_id: m for m in self._members.list_local()}.get(node_id)
                await self._update_node(node_id, lambda node: reconcile_role(node, member))
            case RemoveMember(raft_id=raft_id, node_id=node_id):
                log.info("roles.removing_member", node_id=node_id)
                await self._members.remove(raft_id)
                await self._update_node(node_id, demote)
            case TransferLeadership():
                log.info("roles.handing_over")
                await self._members.transfer_leadership()

    async def _update_node(self, node_id: str, edit: Callable[[Node], Node]) -> None:
        def change(tx: Transaction) -> None:
            node = tx.nodes.get(node_id)
            if node is not None and (updated := edit(node)) != node:
                tx.nodes.update(updated)

        await self._store.update(change)


def _find_candidates(view: View, members: Iterable[RaftMember]) -> list[Node]:
    """Return the nodes that are managers by actual role, desired role or Raft membership."""
    manager_role = NodeRole.MANAGER.value
    member_nodes = (view.nodes.get(member.node_id) for member in members)
    nodes = (
        *view.nodes.by(role=manager_role),
        *view.nodes.by(wanted_role=manager_role),
        *view.nodes.by(membership="manager"),
        *(node for node in member_nodes if node is not None),
    )
    return [*{node.id: node for node in nodes}.values()]
