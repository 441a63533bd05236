"""Adopt existing data: create claims that pin its tasks to the node that holds it."""

from __future__ import annotations

from manager.inventory.core.locations import has_volume
from manager.orchestrator.claims.core.adoption import (
    format_node_names,
    list_mounting_tasks,
    list_nodes_with_copy,
    list_running_node_ids,
)
from manager.orchestrator.claims.core.binding import build_claim, store_claim
from manager.orchestrator.claims.core.consumers import (
    VolumeConsumer,
    find_mount_claims,
    get_service_consumer,
    is_on_shared_storage,
    list_claim_services,
    list_slots,
    uses_claim,
)
from manager.orchestrator.claims.core.mounts import DataKind, DataMount
from manager.orchestrator.claims.operations import list_claims, move_claims
from manager.orchestrator.core.actions import SetDesiredState
from manager.orchestrator.core.apply_actions import apply_action
from manager.routing.env import ClusterEnv
from manager.state.core.tables import NODES
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim
from manager.state.objects.node import Node
from manager.state.objects.owners import get_owner
from manager.state.queries.targets import is_live_task
from manager.state.refs import resolve
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import Conflict, InvalidArgument, NotFound
from skep.api.types.data.claims import ClaimStatus, describe_data
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskState


async def adopt(env: ClusterEnv, name: str, node_ref: str = "") -> list[ClaimStatus]:
    """Create claims for a service's data, or for one volume, and return them.

    If no node is given, each volume must already have a claim or exist on only one node. Tasks
    that use a copy on another node are replaced.
    Errors:  NotFound, InvalidArgument, Conflict, ClaimInUse, NoSuchNode, AmbiguousRef.
    """

    def change(tx: Transaction) -> set[str]:
        node = resolve(NODES, tx.nodes, node_ref) if node_ref else None
        pins = [
            (consumer, mount, _choose_node(tx, name, consumer, mount, node))
            for consumer, mount in _list_adoptable_mounts(tx, name, env.rights)
        ]
        _check_one_node_per_slot(tx, name, pins)
        claims = [claim for pin in pins for claim in _claim_mount(tx, *pin)]
        for claim in claims:
            _stop_tasks_elsewhere(tx, claim)
        return {claim.name for claim in claims}

    names = await env.store.update(change)
    return [claim for claim in list_claims(env) if claim.Name in names]


def _list_adoptable_mounts(
    tx: Transaction, name: str, rights: Rights | Unrestricted
) -> list[tuple[VolumeConsumer, DataMount]]:
    """Return the writable mounts of each slot of service `name`; fall back to volume `name`."""
    service = tx.services.find(name=name)

    def may_claim(stack: str) -> bool:
        return rights is UNRESTRICTED or rights.allows("update", "claim", stack)

    if service is None or not may_claim(get_owner(service)):
        copies = [copy for copy in tx.node_volumes.by(volume=name) if may_claim(copy.owner)]
        if not copies:
            raise NotFound(f"no service is named {name}, and no node has reported such a volume")
        mount = DataMount(kind=DataKind.VOLUME, source=name, target="", is_written=True)
        stack = max(copy.owner for copy in copies)
        consumer = VolumeConsumer(
            spec=ServiceSpec(), stack=stack, has_auto_claims=False, slot=0, mounts=[mount]
        )
        return [(consumer, mount)]
    service_consumer = get_service_consumer(tx, service)
    if service_consumer is None:
        raise InvalidArgument(
            f"service {name} is global or has the label skep.stateful=false, so it uses the data "
            "of whichever node it runs on"
        )
    mounts = [
        (consumer, mount)
        for consumer in list_slots(tx, service_consumer)
        for mount in consumer.mounts
        if (mount.is_per_slot or consumer.slot <= 1)
        and mount.is_written
        and not is_on_shared_storage(tx, mount.source, consumer.stack)
        and (mount.kind is not DataKind.ANONYMOUS or find_mount_claims(tx, consumer, mount))
    ]
    if not mounts:
        raise InvalidArgument(
            f"service {name} writes to no named volume or folder that needs a home; for a volume "
            "that it only reads, use `skep volume adopt VOLUME`"
        )
    return mounts


def _choose_node(
    tx: Transaction, name: str, consumer: VolumeConsumer, mount: DataMount, node: Node | None
) -> Node:
    tasks = list_mounting_tasks(tx, consumer, mount)
    copies, data = list_nodes_with_copy(tx, consumer, mount, tasks), describe_data(mount.source)
    if node is not None:
        is_volume = mount.kind is not DataKind.BIND
        if is_volume and node.id not in copies and has_volume(tx, node.id, mount.source) is False:
            where = f"; it is on {format_node_names(tx, copies)}" if copies else ""
            raise Conflict(f"node {node.display_name} has not reported {data}{where}")
        return node
    pinned_ids = {claim.node_id for claim in find_mount_claims(tx, consumer, mount)}
    pinned = tx.nodes.get(*pinned_ids) if len(pinned_ids) == 1 else None
    if pinned and (pinned.id in copies or not copies):
        return pinned
    in_use = list_running_node_ids(tx, tasks)
    candidates = copies or in_use  # a plugin's volume may be on every node
    if not candidates:
        raise Conflict(f"no node is known to have {data}: use `skep volume adopt {name} NODE`")
    if len(candidates) > 1:
        node_list = ", ".join(
            format_node_names(tx, [node_id]) + (" (in use now)" if node_id in in_use else "")
            for node_id in candidates
        )
        raise Conflict(
            f"{data} is on several nodes, the last used first: {node_list}; name the one that has "
            f"the data: `skep volume adopt {mount.source if mount.is_per_slot else name} NODE`"
        )
    return tx.nodes.require(candidates[0])


def _check_one_node_per_slot(
    tx: Transaction, name: str, pins: list[tuple[VolumeConsumer, DataMount, Node]]
) -> None:
    shared_node_ids = {node.id for _, mount, node in pins if not mount.is_per_slot}
    by_slot: dict[int, set[str]] = {}
    for consumer, _, node in pins:
        by_slot.setdefault(consumer.slot, {*shared_node_ids}).add(node.id)
    for node_ids in by_slot.values():
        if len(node_ids) > 1:
            node_names = format_node_names(tx, sorted(node_ids))
            raise Conflict(
                f"one task of service {name} needs data from {node_names}: "
                f"copy all of it to one node, and use `skep volume adopt {name} NODE`"
            )


def _claim_mount(
    tx: Transaction, consumer: VolumeConsumer, mount: DataMount, node: Node
) -> list[Claim]:
    claims = find_mount_claims(tx, consumer, mount)
    move_claims(tx, [claim for claim in claims if claim.node_id != node.id], node)
    if not any(mount.source in claim.sources for claim in claims):
        store_claim(tx, build_claim(tx, consumer, mount.source, node.id, is_bound=True))
    return find_mount_claims(tx, consumer, mount)


def _stop_tasks_elsewhere(tx: Transaction, claim: Claim) -> None:
    """Stop tasks that use a copy on another node. Their replacements run on the claim's node."""
    for service in list_claim_services(tx, claim):
        for task in filter(is_live_task, tx.tasks.by(service=service.id)):
            if (
                uses_claim(tx, task, claim)
                and task.node_id != claim.node_id
                and service.job is None
            ):
                apply_action(tx, SetDesiredState(task.id, TaskState.SHUTDOWN))
