"""Keep a pending task on the node that has its data, and explain why it waits."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec import Struct, field
from msgspec.structs import replace

from manager.orchestrator.claims.core.consumers import (
    State,
    VolumeUser,
    get_task_user,
    list_followed_claims,
    list_service_claims,
    list_sharers,
    list_task_claims,
    may_have_claims,
)
from manager.orchestrator.claims.core.mounts import describe_data
from manager.orchestrator.claims.core.node_choice import list_suitable_nodes
from manager.scheduler.core.place import NO_NODE
from manager.state.objects.claim import Claim
from manager.state.objects.node import Node
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_disconnected, is_down_but_serving, is_lost
from manager.state.queries.targets import is_member, is_target
from skep.api.types.nodes import NodeAvailability, NodeState
from skep.api.types.tasks import TaskState

WAITS_FOR_DATA: Final = ("waits for the volume ", "waits for the folder ", "waits for its volume")
"""Prefixes of the status messages of tasks that wait for their data."""
_MAX_CLAIMS_IN_MESSAGE: Final = 20


class Home(Struct, frozen=True):
    """The node on which a task must run ("" for any node), and the claims that require it."""

    node_id: str = ""
    claims: list[Claim] = field(default_factory=list)


def find_home(state: State, user: VolumeUser) -> Home:
    """Return the node that a slot is pinned to, by its own claims or those of its sharers."""
    claims = list_followed_claims(state, user)
    if not claims and user.has_homes and len(group := list_sharers(state, user)) > 1:
        claims = list_group_claims(state, group)
        if not claims and not list_suitable_nodes(state, group):
            return Home(NO_NODE)
    node_ids = {claim.node_id for claim in claims}
    return Home(NO_NODE if len(node_ids) > 1 else next(iter(node_ids), ""), claims)


def list_group_claims(state: State, group: Sequence[VolumeUser]) -> list[Claim]:
    """Return all claims of a group of services that share data (*sharers*)."""
    claims = (claim for user in group for claim in list_service_claims(state, user))
    return [*{claim.id: claim for claim in claims}.values()]


def pin_to_claim(state: State, task: Task) -> Task:
    """Return the scheduler's copy of a task: a pending task is preassigned to its home node.

    The stored task has no node until it is assigned, so moving the claim still redirects it.
    """
    user = _get_pending_user(state, task)
    node_id = "" if user is None else find_home(state, user).node_id
    return replace(task, node_id=node_id) if node_id else task


def pin_or_hold(state: State, task: Task) -> Task:
    """Like `pin_to_claim`, but assign no node while a former writer of the data still runs."""
    pinned = pin_to_claim(state, task)
    is_held = pinned is not task and _find_former_writer(state, pinned) is not None
    return replace(task, node_id=NO_NODE) if is_held else pinned


def explain_pending(state: State, task: Task, reason: str) -> str:
    """Return the scheduler's reason for not placing a task, in terms of its data if it has any."""
    user = _get_pending_user(state, task)
    home = Home() if user is None else find_home(state, user)
    if user is None or not home.node_id:
        return reason
    if home.node_id == NO_NODE:
        return (
            explain_split(state, home.claims)
            if home.claims
            else _explain_constraint_conflict(state, user)
        )
    claim, node = home.claims[0], state.nodes.get(home.node_id)
    unavailability = _describe_unavailability(node)
    writer = (
        None if unavailability else _find_former_writer(state, replace(task, node_id=home.node_id))
    )
    if writer is not None and reason == "no suitable node":
        return f"waits for the task {writer.slot_name} to stop, which writes to the same data"
    data = describe_data(claim.sources[0]) if claim.source or claim.volumes else "its volume"
    cause = unavailability or f"cannot take the task: {reason}"
    message = f"waits for {data} on {get_hostname(state, claim)}, which {cause}"
    if serving := _find_serving_claim_task(state, node, home):
        return f"{message}, {describe_serving(serving)}"
    claims = home.claims
    if user.has_homes and not all(mount.is_per_slot for mount in user.mounts):
        group_claims = list_group_claims(state, list_sharers(state, user))
        claims = [*{c.id: c for c in (*claims, *group_claims)}.values()][:_MAX_CLAIMS_IN_MESSAGE]
    if node is None:
        names = " ".join(claim.name for claim in claims)
        return (
            f"{message}: use `skep claim move {names} NODE` if NODE has the data, "
            f"or `skep claim release {names}` to start without it"
        )
    # Keep the 0.3.0 message for stateful services unchanged, since scripts may match on it.
    has_only_slot_claims = not user.has_homes and not any(claim.source for claim in claims)
    return message if has_only_slot_claims else f"{message}: {advise(node, claims)}"


def advise(node: Node, claims: Sequence[Claim]) -> str:
    """Return advice on how to get the tasks of these claims running again."""
    names = " ".join(claim.name for claim in claims)
    if node.spec.Availability != NodeAvailability.ACTIVE:
        first = f"use `skep node activate {node.display_name}`"
    elif node.status.State != NodeState.READY:
        first = "bring the node back"
    else:
        first = "make room on the node, or change the service's placement"
    return (
        f"{first}; or copy the data to NODE, and use `skep claim move {names} NODE`; "
        f"or use `skep claim release {names}` to start on an empty volume"
    )


def explain_split(state: State, claims: Sequence[Claim]) -> str:
    """Return the reason and the remedy when data that a task needs is split across nodes."""
    first = claims[0]
    others = [claim for claim in claims if claim.node_id != first.node_id]
    names, hostname = " ".join(claim.name for claim in others), get_hostname(state, first)
    return (
        f"waits for {_describe_claim(others[0])} on {get_hostname(state, others[0])}, but needs "
        f"{_describe_claim(first)} on {hostname} too: copy the data to {hostname}, and use "
        f"`skep claim move {names} {hostname}`; or use `skep claim release {names}` to start on an "
        "empty volume"
    )


def explain_no_common_node(group: Sequence[VolumeUser], lack: str) -> str:
    """Return the reason and the remedy when no single node fits all services that share data."""
    names = ", ".join(sorted(user.name for user in group))
    sources = [mount.source for user in group for mount in user.mounts]
    source = max(sources, key=sources.count)
    label_advice = (
        "the service the label skep.stateful=false"
        if source.startswith("/")
        else "the volume the label skep.volume=cache"
    )
    return (
        f"the tasks of {names} share {describe_data(source)}, so they must run on one node, but "
        f"no node {lack}: change their placement; or, if each node may have its own copy, give "
        f"{label_advice}"
    )


def get_hostname(state: State, claim: Claim) -> str:
    """Return the hostname of a claim's node, even if the node has been removed."""
    node = state.nodes.get(claim.node_id)
    return claim.hostname if node is None else node.description.Hostname


def find_serving_task(state: State, tasks: Iterable[Task]) -> Task | None:
    """Return the first of these tasks that still receives traffic although its node is down."""
    serving = (
        task
        for task in tasks
        if task.slot and is_target(task) and is_down_but_serving(state.nodes.get(task.node_id))
    )
    return next(serving, None)


def describe_serving(task: Task) -> str:
    """Return the suffix of a node-down message, naming the still-serving task and the remedy."""
    return (
        f"but {task.slot_name} still serves there: "
        "start that node's daemon, or let it reach the managers"
    )


def _explain_constraint_conflict(state: State, user: VolumeUser) -> str:
    return explain_no_common_node(list_sharers(state, user), "meets all their constraints")


def _describe_claim(claim: Claim) -> str:
    return describe_data(claim.sources[0]) if claim.sources else f"the volume of {claim.name}"


def _get_pending_user(state: State, task: Task) -> VolumeUser | None:
    is_pending = task.status.State is TaskState.PENDING
    return get_task_user(state, task) if is_pending and may_have_claims(state, task) else None


def _find_serving_claim_task(state: State, node: Node | None, home: Home) -> Task | None:
    """Return a task that uses `home`'s claims and still serves traffic while its node is down."""
    if node is None or not node.is_serving:
        return None
    claim_ids = {claim.id for claim in home.claims}
    claim_tasks = (
        task
        for task in sorted(state.tasks.by(node=node.id), key=lambda task: task.slot_name)
        if is_member(task) and any(claim.id in claim_ids for claim in list_task_claims(state, task))
    )
    return find_serving_task(state, claim_tasks)


def _find_former_writer(state: State, task: Task) -> Task | None:
    """Return a task of a removed or scaled-to-zero service that still uses this task's data.

    Such a task exists briefly after a service is renamed, or removed and recreated.
    """
    user = get_task_user(state, task)
    for other in state.tasks.by(node=task.node_id) if user and task.node_id != NO_NODE else ():
        if other.service_id == task.service_id or other.one_off or not is_member(other):
            continue
        service = state.services.get(other.service_id)
        replicated = service and service.spec.Mode.Replicated
        is_shutting_down = service and (
            service.is_removed or (replicated and replicated.Replicas == 0)
        )
        former = get_task_user(state, other) if is_shutting_down else None
        if user and former and _writes_same_data(user, former):
            return other
    return None


def _writes_same_data(first: VolumeUser, second: VolumeUser) -> bool:
    written = {mount.source for mount in first.mounts if mount.is_written}
    return (first.name, first.slot) == (second.name, second.slot) or any(
        mount.is_written and mount.source in written for mount in second.mounts
    )


def _describe_unavailability(node: Node | None) -> str:
    """Return why a claim's node accepts no tasks; "" if it does."""
    if node is None:
        return "has left the swarm"
    if node.status.State != NodeState.READY:
        return _describe_state(node)
    if node.spec.Availability == NodeAvailability.DRAIN:
        return "is drained"
    return "is paused" if node.spec.Availability == NodeAvailability.PAUSE else ""


def _describe_state(node: Node) -> str:
    if is_disconnected(node) or is_lost(node):
        return "has lost its connection to the leader"
    if node.status.State == NodeState.DISCONNECTED:
        return "takes no new tasks while its daemon restarts or its disk is full"
    if node.status.State == NodeState.UNKNOWN:
        return "has not reported to the new leader yet"
    return "is down"
