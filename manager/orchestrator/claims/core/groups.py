"""Track the data of a replication group in its slots' claims, from its start to its end.

A *successor* is a task without a role probe that takes a member's data as a single server.

    single server ── member assigned ──► group ── successor may start ──► single server
                                           │ a member reports its role
                                           ▼
                              each claim records whether its slot was the last primary

A successor starts only on the last primary's data. The other members' volumes are stale from then
on, so their claims become tombstones with a new *generation*. The members of a later group are told
that number, and must not use the state of an earlier generation.

A killed member cannot release its data, so the successor's node does that (agent/databases).
"""

from __future__ import annotations

from msgspec.structs import replace

from manager.orchestrator.claims.core.architectures import get_architecture, select_member_nodes
from manager.orchestrator.claims.core.consumers import (
    State,
    VolumeConsumer,
    list_consumer_claims,
    list_group_claims,
    list_slots,
)
from manager.orchestrator.claims.core.labels import is_single_server
from manager.orchestrator.claims.core.node_choice import list_suitable_nodes
from manager.orchestrator.claims.core.setbacks import accept_refilled_members
from manager.orchestrator.claims.core.writers import wants_tasks
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim, source_claim_id
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.replication import find_primary, is_replication_group, list_members
from manager.state.queries.task_state import is_active
from skep.api.databases import is_database_server
from skep.api.labels.replication import has_role_probe
from skep.api.types.data.replication import MemberRole
from skep.api.types.services import ServiceSpec


def list_role_claims(state: State, service_name: str) -> list[Claim]:
    """Return the claims of a group's slots, also if its service was removed or is no group now."""
    claims = (c for c in state.claims.by(service=service_name) if c.last_role is not None)
    return sorted(claims, key=lambda claim: claim.slot)


def record_member(tx: Transaction, claim: Claim) -> None:
    """Mark a slot's claim as a member's. Beside an established group, its data is incomplete."""
    if claim.last_role is None:
        others = list_role_claims(tx, claim.service_name)
        is_new_group = all(other.last_role is MemberRole.UNKNOWN for other in others)
        role = MemberRole.UNKNOWN if is_new_group else MemberRole.STANDBY
        tx.claims.update(replace(claim, last_role=role))


def record_primary(tx: Transaction, old: Task, task: Task) -> None:
    """Handle a status report: if the group has one primary, record its slot in the claims."""
    if old.status.Replication is None and task.status.Replication is None:
        return
    service = tx.services.get(task.service_id)
    if service is None or (primary := find_primary(list_members(tx, service))) is None:
        return
    for claim in list_role_claims(tx, task.service_name):
        role = MemberRole.PRIMARY if claim.slot == primary.slot else MemberRole.STANDBY
        if claim.last_role is not role:
            tx.claims.update(replace(claim, last_role=role))
    accept_refilled_members(tx, service, primary)


def get_generation(state: State, consumer: VolumeConsumer) -> int:
    """Return the generation of a group's volumes; 0 if no group has ever ended on them."""
    claims = (
        state.claims.get(source_claim_id(consumer.realm, mount.source))
        for slot in list_slots(state, consumer)
        for mount in slot.mounts
    )
    return max((claim.generation for claim in claims if claim), default=0)


def needs_own_node(spec: ServiceSpec) -> bool:
    """Return whether a service is a group with at most one member on each node."""
    placement = spec.TaskTemplate.Placement
    return is_replication_group(spec) and placement is not None and placement.MaxReplicas == 1


def list_homes(state: State, consumer: VolumeConsumer) -> set[str]:
    """Return the ids of the nodes that have the data of any of a service's slots."""
    return {claim.node_id for claim in list_group_claims(state, [consumer])}


def list_free_nodes(state: State, consumer: VolumeConsumer) -> list[Node]:
    """Return the nodes for a new member. A home stays taken while its member has no task."""
    homes = list_homes(state, consumer)
    nodes = [node for node in list_suitable_nodes(state, [consumer]) if node.id not in homes]
    return select_member_nodes(state, consumer.spec, list_group_claims(state, [consumer]), nodes)


def describe_architecture(state: State, consumer: VolumeConsumer) -> str:
    """Return the rule on a group's architecture for a message, if it excludes a suitable node."""
    homes, free = list_homes(state, consumer), list_free_nodes(state, consumer)
    excluded = [
        f"{node.display_name} is {get_architecture(node)}"
        for node in list_suitable_nodes(state, [consumer])
        if node.id not in homes and node not in free
    ]
    return f" (all members need one processor architecture, but {excluded[0]})" if excluded else ""


def list_ending_claims(state: State, consumer: VolumeConsumer) -> list[Claim]:
    """Return the claims of the group that a slot's next task would succeed; [] if there is none."""
    if not consumer.slot or not is_single_server(consumer.spec):
        return []
    if (inherited := _find_inherited_claim(state, consumer)) is None:
        # The first member's claim may have been released, so that a server can have its data.
        claims = list_role_claims(state, consumer.name)
        return claims if claims and claims[0].slot > 1 else []
    group = state.services.find(name=inherited.service_name)
    is_active = group is not None and not is_single_server(group.spec) and wants_tasks(group)
    is_server = inherited.service_name == consumer.name or _runs_server(consumer.spec)
    return list_role_claims(state, inherited.service_name) if is_server and not is_active else []


def is_successor(state: State, consumer: VolumeConsumer) -> bool:
    """Return whether a slot's next task ends a group, or has the data of an ended group.

    Later tasks count too, since the first one may have failed before it ran.
    """
    if list_ending_claims(state, consumer):
        return True
    if not is_single_server(consumer.spec) or _find_inherited_claim(state, consumer):
        return False
    ids = (source_claim_id(consumer.realm, m.source) for m in consumer.mounts if m.is_written)
    return any(claim and claim.generation for claim in map(state.claims.get, ids))


def explain_stale_data(state: State, consumer: VolumeConsumer) -> str:
    """Return why a successor must not start on its data, and the remedy; "" if it may."""
    claim = _find_inherited_claim(state, consumer) if list_ending_claims(state, consumer) else None
    if claim is None or claim.last_role is not MemberRole.STANDBY:
        return ""
    service = state.services.find(name=consumer.name)
    if service is not None and has_members(state, service):
        return ""  # the orchestrator starts the successor only after a switchover
    return (
        f"{claim.name} was last a standby, so its data may lack acknowledged writes: deploy "
        f"{claim.service_name} as a group again, and go back to one server while the group runs"
    )


def has_members(state: State, service: Service) -> bool:
    """Return whether any active task of a service is a member, whatever its spec now says."""
    tasks = filter(is_active, state.tasks.by(service=service.id))
    return any(has_role_probe(task.service_labels) for task in tasks)


def _find_inherited_claim(state: State, consumer: VolumeConsumer) -> Claim | None:
    written = {mount.source for mount in consumer.mounts if mount.is_written}
    claims = (c for c in list_consumer_claims(state, consumer) if c.last_role is not None)
    return next((claim for claim in claims if written.intersection(claim.sources)), None)


def _runs_server(spec: ServiceSpec) -> bool:
    container = spec.TaskTemplate.ContainerSpec
    return container is not None and is_database_server(
        container.Image, [*container.Command, *container.Args], spec.Labels
    )
