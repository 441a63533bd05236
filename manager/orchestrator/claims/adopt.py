"""Adopt existing data: create claims that pin its tasks to the node that holds it."""

from __future__ import annotations

from manager.inventory.core.locations import has_volume
from manager.orchestrator.claims.core.adoption import (
    join_nodes,
    list_mounting_tasks,
    list_nodes_with_copy,
    list_running_node_ids,
)
from manager.orchestrator.claims.core.binding import build_claim, store_claim
from manager.orchestrator.claims.core.consumers import (
    VolumeUser,
    find_mount_claims,
    get_service_user,
    is_on_shared_storage,
    list_claim_services,
    list_slots,
    list_task_claims,
)
from manager.orchestrator.claims.core.mounts import DataKind, DataMount, describe_data
from manager.orchestrator.claims.operations import list_claims, move_claims
from manager.orchestrator.core.actions import SetDesiredState
from manager.orchestrator.core.apply_actions import apply_action
from manager.routing.env import ClusterEnv
from manager.state.core.tables import NODES
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim
from manager.state.objects.node import Node
from manager.state.objects.owners import get_owner
from manager.state.queries.targets import is_member
from manager.state.refs import resolve
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import Conflict, InvalidArgument, NotFound
from skep.api.types.claims import ClaimStatus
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
        data = _list_adoptable_mounts(tx, name, env.rights)
        homes = [(user, mount, _choose_node(tx, name, user, mount, node)) for user, mount in data]
        _check_one_node_per_slot(tx, name, homes)
        claims = [claim for home in homes for claim in _claim_mount(tx, *home)]
        for claim in claims:
            _stop_tasks_elsewhere(tx, claim)
        return {claim.name for claim in claims}

    names = await env.store.update(change)
    return [claim for claim in list_claims(env) if claim.Name in names]


def _list_adoptable_mounts(
    tx: Transaction, name: str, rights: Rights | Unrestricted
) -> list[tuple[VolumeUser, DataMount]]:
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
        user = VolumeUser(spec=ServiceSpec(), stack=stack, has_homes=False, slot=0, mounts=[mount])
        return [(user, mount)]
    service_user = get_service_user(tx, service)
    if service_user is None:
        raise InvalidArgument(
            f"service {name} is global or has the label skep.stateful=false, so it uses the data "
            "of whichever node it runs on"
        )
    data = [
        (user, mount)
        for user in list_slots(tx, service_user)
        for mount in user.mounts
        if (mount.is_per_slot or user.slot <= 1)
        and mount.is_written
        and not is_on_shared_storage(tx, mount.source)
        and (mount.kind is not DataKind.UNNAMED or find_mount_claims(tx, user, mount))
    ]
    if not data:
        raise InvalidArgument(
            f"service {name} writes to no named volume or folder that needs a home; for a volume "
            "that it only reads, use `skep claim adopt VOLUME`"
        )
    return data


def _choose_node(
    tx: Transaction, name: str, user: VolumeUser, mount: DataMount, node: Node | None
) -> Node:
    tasks = list_mounting_tasks(tx, user, mount)
    copies, data = list_nodes_with_copy(tx, user, mount, tasks), describe_data(mount.source)
    if node is not None:
        is_volume = mount.kind is not DataKind.FOLDER
        if is_volume and node.id not in copies and has_volume(tx, node.id, mount.source) is False:
            where = f"; it is on {join_nodes(tx, copies)}" if copies else ""
            raise Conflict(f"node {node.display_name} has not reported {data}{where}")
        return node
    homes = {claim.node_id for claim in find_mount_claims(tx, user, mount)}
    if len(homes) == 1 and (home := tx.nodes.get(*homes)) and (home.id in copies or not copies):
        return home
    in_use = list_running_node_ids(tx, tasks)
    candidates = copies or in_use  # a plugin's volume may be on every node
    if not candidates:
        raise Conflict(f"no node is known to have {data}: use `skep claim adopt {name} NODE`")
    if len(candidates) > 1:
        node_list = ", ".join(
            join_nodes(tx, [node_id]) + (" (in use now)" if node_id in in_use else "")
            for node_id in candidates
        )
        raise Conflict(
            f"{data} is on several nodes, the last used first: {node_list}; name the one that has "
            f"the data: `skep claim adopt {mount.source if mount.is_per_slot else name} NODE`"
        )
    return tx.nodes.require(candidates[0])


def _check_one_node_per_slot(
    tx: Transaction, name: str, homes: list[tuple[VolumeUser, DataMount, Node]]
) -> None:
    shared_node_ids = {node.id for _, mount, node in homes if not mount.is_per_slot}
    by_slot: dict[int, set[str]] = {}
    for user, _, node in homes:
        by_slot.setdefault(user.slot, {*shared_node_ids}).add(node.id)
    for node_ids in by_slot.values():
        if len(node_ids) > 1:
            raise Conflict(
                f"one task of service {name} needs data from {join_nodes(tx, sorted(node_ids))}: "
                f"copy all of it to one node, and use `skep claim adopt {name} NODE`"
            )


def _claim_mount(tx: Transaction, user: VolumeUser, mount: DataMount, node: Node) -> list[Claim]:
    claims = find_mount_claims(tx, user, mount)
    move_claims(tx, [claim for claim in claims if claim.node_id != node.id], node)
    if not any(mount.source in claim.sources for claim in claims):
        store_claim(tx, build_claim(tx, user, mount.source, node.id, is_bound=True))
    return find_mount_claims(tx, user, mount)


def _stop_tasks_elsewhere(tx: Transaction, claim: Claim) -> None:
    """Stop tasks that use a copy on another node. Their replacements run on the claim's node."""
    for service in list_claim_services(tx, claim):
        for task in filter(is_member, tx.tasks.by(service=service.id)):
            uses_claim = any(other.id == claim.id for other in list_task_claims(tx, task))
            if uses_claim and task.node_id != claim.node_id and service.job is None:
                apply_action(tx, SetDesiredState(task.id, TaskState.SHUTDOWN))
