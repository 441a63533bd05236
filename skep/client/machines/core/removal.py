"""Plan the removal of nodes: its steps, what it keeps, and what stands in its way.

    move volumes ─► drain ─► demote ─► leave ─► clean the machine ─► remove the node

The node is removed last, so that its name and its label `skep.ssh` serve a second attempt.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec import Struct

from skep.api.labels.table.api_port import TLS
from skep.api.types.data.claims import ClaimState, ClaimStatus
from skep.api.types.distribution.image_cleanup import ClusterImage
from skep.api.types.nodes import DrainStatus, Node, NodeRole, NodeState, has_engine
from skep.client.core.names import join_names
from skep.client.machines.core.local_data import (
    describe_live_task_volumes,
    list_running_containers,
    select_stranded_images,
)
from skep.client.machines.core.removal_state import (
    ClusterState,
    RemovalOptions,
    Target,
    is_manager,
    is_reachable_manager,
    list_remaining_claims,
)
from skep.client.machines.core.removal_steps import format_heading, list_steps


class RemovalPlan(Struct, frozen=True, kw_only=True):
    """The steps of each target. With `problems`, nothing may be changed."""

    steps: dict[str, list[str]]
    warnings: list[str]
    problems: list[str]
    ends_cluster: bool


def plan_removal(
    targets: Sequence[Target], cluster: ClusterState, options: RemovalOptions
) -> RemovalPlan:
    """Return the plan of a removal."""
    leaving_ids = {target.node.ID for target in targets if target.node}
    ends_cluster = len(cluster.nodes) == 1 and bool(leaving_ids)
    problems = [problem for target in targets for problem in _check_data(target, options)]
    warnings: list[str] = []
    risks = [risk for target in targets for risk in _check_reach(target)]
    if ends_cluster:
        problems += _check_last_node(targets, options)
    elif leaving_ids:
        problems += _check_quorum(cluster.nodes, leaving_ids)
        problems += _check_groups(cluster, leaving_ids)
        warnings += _warn_about_managers(cluster.nodes, leaving_ids)
        warnings += _warn_about_addresses(cluster, leaving_ids)
        risks += _list_service_risks(cluster, leaving_ids)
        warnings += (
            f"the unused volume {claim.Name} is still on {claim.Hostname}: `skep volume release "
            f"{claim.Name}` lets a later service start without its data"
            for claim in list_remaining_claims(cluster, leaving_ids)
            if claim.State is ClaimState.UNUSED
        )
    unchecked = [target.name for target in targets if target.can_drain and not target.machine]
    if unchecked:
        warnings.append(
            f"the tasks on {join_names(unchecked)} were not checked for unnamed volumes, which the "
            "drain deletes with them. Copy their data out first, if it matters"
        )
    if options.force:
        warnings += risks
    elif risks:
        promise = "" if unchecked or options.delete_data else ", and deletes no data"
        problems += [*risks, f"--force continues anyway{promise}"]
    steps = {
        format_heading(target): list_steps(target, cluster, options, ends_cluster=ends_cluster)
        for target in targets
    }
    return RemovalPlan(steps=steps, warnings=warnings, problems=problems, ends_cluster=ends_cluster)


def check_emptied(
    targets: Sequence[Target],
    drains: Sequence[DrainStatus],
    claims: Sequence[ClaimStatus],
    images: Sequence[ClusterImage],
) -> list[str]:
    """Return why drained nodes are still needed, although the plan did not foresee it."""
    node_ids = {target.node.ID for target in targets if target.node}
    problems = [
        f"{task.Name} cannot run on another node: {task.Reason}"
        for drain in drains
        for task in drain.PendingTasks
    ]
    problems += (
        f"{claim.Service} still has {claim.Name} on {claim.Hostname}"
        for claim in claims
        if claim.NodeID in node_ids and claim.State is not ClaimState.UNUSED
    )
    problems += (
        f"only these nodes have the image {image.Name} of "
        f"{join_names(image.Services + image.Rollbacks)}"
        for image in select_stranded_images(images, {target.name for target in targets})
    )
    advice = (
        "run `skep node activate` to return a node to service, or add --force to remove it anyway"
    )
    return problems and [*problems, advice]


def _check_reach(target: Target) -> Iterator[str]:
    node, name = target.node, target.name
    if node is not None and node.Status.State != NodeState.READY and not target.has_left:
        yield f"{name} is {node.Status.State}, so it cannot be drained: bring it back if you can"
    if target.machine_error:
        yield f"the machine of {name} cannot be cleaned: {target.machine_error}"


def _check_data(target: Target, options: RemovalOptions) -> Iterator[str]:
    machine = target.machine
    if machine is None or machine.data is None or options.delete_data:
        return
    if machine.has_recorded_package and (names := list_running_containers(machine.data)):
        yield (
            f"{target.name} runs containers outside the swarm, which would stop with Skep: "
            f"{join_names(names)}. Stop them first; their data is then kept"
        )
    if volumes := describe_live_task_volumes(machine.data):
        yield (
            f"tasks on {target.name} have data in unnamed volumes, which are deleted with the "
            f"tasks: {join_names(volumes)}. Copy it out with `docker cp` if it matters, and then "
            f"run `skep node drain {target.name} --move-data` first; or add --delete-data"
        )


def _check_last_node(targets: Sequence[Target], options: RemovalOptions) -> Iterator[str]:
    (target,) = (target for target in targets if target.node)
    if target.machine is None:
        yield f"{target.name} is the last node, and only its machine can end the cluster"
    if not options.delete_data:
        yield (
            f"{target.name} is the last node: the cluster ends with it, and all its services, "
            "secrets and volumes are lost. Make a backup, and add --delete-data"
        )


def _check_quorum(nodes: Sequence[Node], leaving_ids: set[str]) -> Iterator[str]:
    # After --force-new-cluster, the former managers keep their role, but are no Raft members.
    members = [node for node in nodes if node.ManagerStatus is not None]
    staying = [n for n in members if n.ID not in leaving_ids and n.Spec.Role == NodeRole.MANAGER]
    absent = [node.Description.Hostname for node in staying if not is_reachable_manager(node)]
    if not staying:
        yield (
            "no manager would be left: first promote another node with `docker node promote`. To "
            "end the cluster, remove its last manager alone, after all other nodes"
        )
    elif _removes_manager(members, leaving_ids) and 2 * len(absent) >= len(staying):
        yield (
            f"the remaining managers would have no quorum without {join_names(absent)}: bring "
            "that node back, or remove it first"
        )


def _warn_about_managers(nodes: Sequence[Node], leaving_ids: set[str]) -> Iterator[str]:
    count = sum(node.ManagerStatus is not None for node in nodes if node.ID not in leaving_ids)
    if _removes_manager(nodes, leaving_ids) and count in (1, 2):
        left = "one manager is left" if count == 1 else "two managers are left, and need each other"
        yield (
            f"{left}: if a manager then fails, nothing can change. For three, use "
            "`docker node promote` or `skep node add`"
        )


def _warn_about_addresses(cluster: ClusterState, leaving_ids: set[str]) -> Iterator[str]:
    leaving = [node for node in cluster.nodes if node.ID in leaving_ids]
    managers = [node.Description.Hostname for node in leaving if is_manager(node)]
    if managers and TLS.read(cluster.labels):
        yield (
            f"logins and dashboards at {join_names(managers)} stop working: their users run "
            "`skep login --move MANAGER`, and CI jobs need another manager's address"
        )
    names = [node.Description.Hostname for node in leaving if has_engine(node.Description)]
    if names and cluster.has_public_ports:
        yield (
            f"the services' host names and published ports stop answering at {join_names(names)}: "
            "if DNS or a load balancer points there, change that first"
        )


def _removes_manager(nodes: Sequence[Node], leaving_ids: set[str]) -> bool:
    return any(is_manager(node) for node in nodes if node.ID in leaving_ids)


def _is_member_slot(claim: ClaimStatus) -> bool:
    is_slot = claim.Name == f"{claim.Service}.{claim.Slot}"
    return claim.IsMember and is_slot and claim.State is not ClaimState.UNUSED


def _check_groups(cluster: ClusterState, leaving_ids: set[str]) -> Iterator[str]:
    """Refuse to take running members from a replication group that has too few without them."""
    members = [*filter(_is_member_slot, cluster.claims)]
    running = [claim for claim in members if claim.State is ClaimState.RUNNING]
    lost = [claim for claim in list_remaining_claims(cluster, leaving_ids) if claim in running]
    for name in sorted({claim.Service for claim in lost}):
        count = sum(claim.Service == name for claim in members)
        left = sum(claim.Service == name and claim not in lost for claim in running)
        if 2 * left < count:
            yield (
                f"{name} would keep {left} of its {count} members, and could lose acknowledged "
                "writes: first add nodes and recover its missing members, or remove the service"
            )


def _describe_member_loss(claim: ClaimStatus, is_ready: bool) -> str:
    remedy = (
        "first add a node for it with `skep node add`"
        if is_ready
        else f"`skep node recover {claim.Hostname}` replaces it on a free node"
    )
    return (
        f"{claim.Service} loses its member {claim.Name} on {claim.Hostname}, and may not survive "
        f"another loss: {remedy}"
    )


def _list_service_risks(cluster: ClusterState, leaving_ids: set[str]) -> Iterator[str]:
    if cluster.move_error:
        yield cluster.move_error
    explained = {name for move in cluster.moves for name in move.Services}
    states = {node.ID: node.Status.State for node in cluster.nodes}
    for claim in list_remaining_claims(cluster, leaving_ids):
        if claim.IsMember:
            explained.add(claim.Service)
            if _is_member_slot(claim):
                yield _describe_member_loss(claim, states[claim.NodeID] == NodeState.READY)
        elif claim.State is not ClaimState.UNUSED:
            explained.add(claim.Service)
            remedy = (
                f"copy it to another node, and run `skep volume set-home {claim.Name} NODE`"
                if states[claim.NodeID] == NodeState.READY
                else f"`skep node recover {claim.Hostname}` restores it from its backups"
            )
            yield f"{claim.Service} stays down without {claim.Name} on {claim.Hostname}: {remedy}"
    for hazard in cluster.drain.Hazards:
        if hazard.Object.removeprefix("service ") not in explained:
            # A removal's drain has no deadline, and the managers plan with their longest.
            message = hazard.Message.replace(" from the deadline on", "")
            yield f"{hazard.Object}: {message}; {hazard.Remedy}"
