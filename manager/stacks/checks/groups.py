"""Check a deploy or a rollback that starts, grows or ends a replication group."""

from __future__ import annotations

from manager.orchestrator.claims.core.consumers import VolumeConsumer
from manager.orchestrator.claims.core.groups import (
    explain_stale_data,
    has_members,
    list_free_nodes,
    list_homes,
    needs_own_node,
)
from manager.orchestrator.claims.core.writers import build_slot
from manager.orchestrator.core.replicated import get_replicas
from manager.stacks.write.changeset import Changeset
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.queries.node_status import get_node_name
from manager.state.queries.replication import is_replication_group
from manager.state.queries.targets import is_target
from skep.api.types.hazards import Hazard, HazardKind


def explain_group_refusal(changeset: Changeset, service: Service) -> str:
    """Return why a changed service cannot run as a group, or in place of one; "" if it can."""
    tx, slot = changeset.tx, build_slot(service, 1, changeset.defaults)
    if slot is None or not slot.mounts or not get_replicas(service.spec):
        return ""
    if needs_own_node(service.spec):
        return _explain_missing_nodes(tx, slot)
    return explain_stale_data(tx, slot)


def find_conversion_hazard(tx: Transaction, service: Service) -> Hazard | None:
    """Return the downtime of a running service that becomes a group, or stops being one."""
    is_group = is_replication_group(service.spec)
    is_serving = any(map(is_target, tx.tasks.by(service=service.id)))
    if not is_serving or is_group == has_members(tx, service):
        return None
    end = "a new member has copied its data" if is_group else "it runs without its group"
    return Hazard(
        Kind=HazardKind.DOWNTIME.value,
        Object=f"service {service.spec.Name}",
        Message=f"requests fail until {end}",
        Remedy="deploy when downtime is acceptable",
    )


def _explain_missing_nodes(tx: Transaction, slot: VolumeConsumer) -> str:
    node_ids = list_homes(tx, slot) | {node.id for node in list_free_nodes(tx, slot)}
    if len(node_ids) >= (count := get_replicas(slot.spec)):
        return ""
    names = " and ".join(sorted(get_node_name(tx, node_id) for node_id in node_ids))
    return (
        f"failover needs {count} nodes, one for each member, so that a majority survives the loss "
        f"of any node; but {f'only {names}' if names else 'no node'} can run a member. A node must "
        "be ready and active, run Skep 0.5.0 or later, and meet the service's constraints and "
        "scope: add or activate nodes, or deploy without failover"
    )
