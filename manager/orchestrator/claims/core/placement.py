"""Pin a pending task to the node that has its data, and explain why it waits.

A *consumer* is a service or slot that mounts claimed data. Consumers that share data form a
*group*, which must run on one node.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec import Struct, field
from msgspec.structs import replace

from manager.orchestrator.claims.core.consumers import (
    State,
    VolumeConsumer,
    dedupe_claims,
    get_task_consumer,
    list_colocation_group,
    list_consumer_claims,
    list_group_claims,
    list_task_claims,
    may_have_claims,
)
from manager.orchestrator.claims.core.groups import (
    describe_architecture,
    explain_stale_data,
    list_free_nodes,
    needs_own_node,
)
from manager.orchestrator.claims.core.member_data import explain_no_quorum, find_claim_member
from manager.orchestrator.claims.core.node_choice import list_suitable_nodes
from manager.orchestrator.claims.core.same_node import (
    LEAVE_HINT,
    choose_member_node,
    explain_no_member_node,
    list_followed_members,
    list_member_claims,
)
from manager.orchestrator.claims.core.writers import find_task_conflict
from manager.scheduler.core.place import NO_NODE
from manager.state.objects.claim import Claim
from manager.state.objects.node import Node
from manager.state.objects.task import Task
from manager.state.queries.node_status import (
    get_node_name,
    has_disk_fault,
    is_disconnected,
    is_down_but_serving,
    is_expected_to_reconnect,
    is_lost,
    is_up,
)
from manager.state.queries.replication import is_replication_group
from manager.state.queries.targets import is_live_task, is_target
from manager.state.queries.volume_ids import find_backup_record, find_valid_backup
from manager.state.queries.volume_operations import find_hold
from skep.api.types.data.claims import describe_data
from skep.api.types.nodes import NodeAvailability, NodeState
from skep.api.types.tasks import TaskState

_MAX_CLAIMS_IN_MESSAGE: Final = 20


class Pin(Struct, frozen=True):
    """The node on which a task must run ("" for any node), and the claims that require it."""

    node_id: str = ""
    claims: list[Claim] = field(default_factory=list)


def find_pin(state: State, consumer: VolumeConsumer) -> Pin:
    """Return the node that a slot is pinned to, by its own claims or by its group's claims."""
    claims = list_consumer_claims(state, consumer)
    if not claims and needs_own_node(consumer.spec) and not list_free_nodes(state, consumer):
        return Pin(NO_NODE)
    if (
        not claims
        and consumer.has_auto_claims
        and len(group := list_colocation_group(state, consumer)) > 1
    ):
        claims = list_group_claims(state, group)
        if not claims and not list_suitable_nodes(state, group):
            return Pin(NO_NODE)
    node_ids = {claim.node_id for claim in claims}
    return Pin(NO_NODE if len(node_ids) > 1 else next(iter(node_ids), ""), claims)


def pin_to_claim(state: State, task: Task) -> Task:
    """Return the scheduler's copy of a task: a pending task is preassigned to its data's node.

    The stored task has no node until it is assigned, so moving the claim still redirects it.
    """
    consumer = _get_pending_consumer(state, task)
    node_id = "" if consumer is None else find_pin(state, consumer).node_id
    if not node_id and (members := _list_pending_members(state, task)):
        node_id = choose_member_node(state, members)
    return replace(task, node_id=node_id) if node_id else task


def pin_or_hold(state: State, task: Task) -> Task:
    """Like `pin_to_claim`, but assign no node while another writer may have the data."""
    pinned = pin_to_claim(state, task)
    is_held = pinned is not task and (
        find_hold(state, list_task_claims(state, task)) or _explain_other_writer(state, pinned)
    )
    return replace(task, node_id=NO_NODE) if is_held else pinned


def explain_pending(state: State, task: Task, reason: str) -> str:
    """Return the scheduler's reason for not placing a task, in terms of its data if it has any."""
    consumer = _get_pending_consumer(state, task)
    pin = Pin() if consumer is None else find_pin(state, consumer)
    if consumer is None or not pin.node_id:
        members = _list_pending_members(state, task)
        return _explain_member(state, task, members, reason) if members else reason
    if (operation := find_hold(state, pin.claims)) is not None:
        return f"waits for the {operation.title}"
    if pin.node_id == NO_NODE:
        return _explain_no_node(state, consumer, pin.claims)
    return _explain_pinned(state, task, consumer, pin, reason)


def _list_pending_members(state: State, task: Task) -> list[VolumeConsumer]:
    return list_followed_members(state, task) if task.status.State is TaskState.PENDING else []


def _explain_member(
    state: State, task: Task, members: Sequence[VolumeConsumer], reason: str
) -> str:
    """Return why a task cannot start on the node of its stack's `skep.same-node` services."""
    node_id = choose_member_node(state, members)
    if node_id == NO_NODE:
        return explain_no_member_node(members, "meets all their constraints")
    if writer := _explain_other_writer(state, replace(task, node_id=node_id)):
        return writer
    node, claims = state.nodes.get(node_id), list_member_claims(state, members)
    name = get_hostname(state, claims[0]) if claims else get_node_name(state, node_id)
    cause = _describe_unavailability(node) or f"cannot take the task: {reason}"
    data = f"{_describe_claim(claims[0])} on " if claims else ""
    return f"waits for {data}{name}, which {cause}: its stack stays on one node; {LEAVE_HINT}"


def _explain_pinned(
    state: State, task: Task, consumer: VolumeConsumer, pin: Pin, reason: str
) -> str:
    claim, node = pin.claims[0], state.nodes.get(pin.node_id)
    unavailability = _describe_unavailability(node)
    if not unavailability and reason == "no suitable node":  # the task was held; no filter ran
        # If the hold has ended since, the scheduler is about to decide again.
        return _explain_other_writer(state, replace(task, node_id=pin.node_id)) or task.status.Err
    data = describe_data(claim.sources[0]) if claim.source or claim.volumes else "its volume"
    cause = unavailability or f"cannot take the task: {reason}"
    message = f"waits for {data} on {get_hostname(state, claim)}, which {cause}"
    if serving := _find_serving_claim_task(state, node, pin):
        return f"{message}, {describe_serving(serving)}"
    if is_replication_group(consumer.spec):
        is_brief = node is not None and is_expected_to_reconnect(node)
        return message if is_brief else f"{message}: {_suggest_for_member(state, node, claim)}"
    claims = pin.claims
    if consumer.has_auto_claims and not all(mount.is_per_slot for mount in consumer.mounts):
        group_claims = list_group_claims(state, list_colocation_group(state, consumer))
        claims = dedupe_claims([*claims, *group_claims])[:_MAX_CLAIMS_IN_MESSAGE]
    recovery = f"`skep node recover {get_hostname(state, claim)}`" * _has_backup(state, claims)
    # Keep the 0.3.0 messages for stateful services unchanged, since scripts may match on them.
    has_only_slot_claims = not consumer.has_auto_claims and not any(c.source for c in claims)
    if node is None:
        names = " ".join(claim.name for claim in claims)
        group, move = ("claim", "move") if has_only_slot_claims else ("volume", "set-home")
        return (
            f"{message}: use `skep {group} {move} {names} NODE` if NODE has the data, "
            f"{recovery and f'{recovery} to restore its backups, '}"
            f"or `skep {group} release {names}` to start without it"
        )
    if is_expected_to_reconnect(node) and node.spec.Availability == NodeAvailability.ACTIVE:
        return message  # the node is not known to be lost, so giving up its data is bad advice
    is_unchanged = has_only_slot_claims and (is_up(node) or not recovery)
    return message if is_unchanged else f"{message}: {suggest_remedy(state, node, claims)}"


def _suggest_for_member(state: State, node: Node | None, claim: Claim) -> str:
    """Return advice for a member of a replication group, which clones while the rest works."""
    command = f"skep node recover {get_hostname(state, claim)}"
    recovery = f"replace the member with `{command}`"
    member = find_claim_member(state, [claim])
    if member and explain_no_quorum(state, member.service, [member.slot]):
        recovery = f"see how to rebuild the group with `{command} --dry-run`"
    if node is None:
        return recovery
    if has_disk_fault(node):
        return f"{_suggest_repair(node)}; or switch the node off, and {recovery}"
    move = f"use `skep volume move {next(iter(claim.sources), 'VOLUME')} NODE`"
    return f"{_suggest_repair(node)}; or {move if is_up(node) else recovery}"


def _suggest_repair(node: Node) -> str:
    if node.spec.Availability != NodeAvailability.ACTIVE:
        return f"use `skep node activate {node.display_name}`"
    if has_disk_fault(node):
        return "repair the disk"
    if node.status.State != NodeState.READY:
        return "bring the node back"
    return "make room on the node, or change the service's placement"


def suggest_remedy(state: State, node: Node, claims: Sequence[Claim]) -> str:
    """Return advice on how to get the tasks of these claims running again."""
    if find_claim_member(state, claims):
        return _suggest_for_member(state, node, claims[0])
    first, names = _suggest_repair(node), " ".join(claim.name for claim in claims)
    if node.spec.Availability == NodeAvailability.DRAIN and not is_up(node):
        # A drain precedes maintenance, so the node and its data will probably return.
        recovery = f"skep node recover {node.display_name} --dry-run"
        return f"once it is back, {first}; if it is lost, see `{recovery}`"
    volumes = [source for claim in claims for source in claim.volumes]
    if not volumes or any(source.startswith("/") for source in volumes):
        second = f"copy the data to NODE, and use `skep volume set-home {names} NODE`"
    elif has_disk_fault(node):
        second = (
            f"if it is only full, use `skep volume move {volumes[0]} NODE`; or switch the node "
            f"off, and use `skep node recover {node.display_name}`"
        )
    elif is_up(node):
        second = f"use `skep volume move {volumes[0]} NODE`"
    elif _has_backup(state, claims):
        second = f"restore its backups with `skep node recover {node.display_name}`"
    else:  # another node may have a standby copy, or one that a move has left
        second = f"look for a copy with `skep node recover {node.display_name} --dry-run`"
    return f"{first}; or {second}; or use `skep volume release {names}` to start on an empty volume"


def explain_split(state: State, claims: Sequence[Claim]) -> str:
    """Return the reason and the remedy when data that a task needs is split across nodes."""
    first = claims[0]
    others = [claim for claim in claims if claim.node_id != first.node_id]
    names, hostname = " ".join(claim.name for claim in others), get_hostname(state, first)
    return (
        f"waits for {_describe_claim(others[0])} on {get_hostname(state, others[0])}, but needs "
        f"{_describe_claim(first)} on {hostname} too: copy the data to {hostname}, and use "
        f"`skep volume set-home {names} {hostname}`; or use `skep volume release {names}` to "
        "start on an empty volume"
    )


def explain_no_common_node(group: Sequence[VolumeConsumer], requirement: str) -> str:
    """Return the reason and the remedy when no single node fits all services that share data."""
    names = ", ".join(sorted(consumer.name for consumer in group))
    sources = [mount.source for consumer in group for mount in consumer.mounts]
    source = max(sources, key=sources.count)
    return (
        f"the tasks of {names} share {describe_data(source)}, so they must run on one node, but "
        f"no node {requirement}: change their placement; or, {suggest_per_node_copies(source)}"
    )


def suggest_per_node_copies(source: str) -> str:
    """Return advice on the label that lets each node have its own copy of the data."""
    if source.startswith("/"):
        return "if each node may have its own copy, give the service the label skep.stateful=false"
    return "if each node may have its own copy, give the volume the label skep.volume=cache"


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


def _explain_no_node(state: State, consumer: VolumeConsumer, claims: Sequence[Claim]) -> str:
    if claims:
        return explain_split(state, claims)
    if needs_own_node(consumer.spec):
        rule = describe_architecture(state, consumer)
        return (
            f"waits for a suitable node that has no other member's data{rule}: "
            "add or activate a node"
        )
    group = list_colocation_group(state, consumer)
    return explain_no_common_node(group, "meets all their constraints")


def _has_backup(state: State, claims: Sequence[Claim]) -> bool:
    records = (find_backup_record(state, name, c.owner) for c in claims for name in c.volumes)
    return any(find_valid_backup(state, record) for record in records)


def _describe_claim(claim: Claim) -> str:
    return describe_data(claim.sources[0]) if claim.sources else f"the volume of {claim.name}"


def _get_pending_consumer(state: State, task: Task) -> VolumeConsumer | None:
    is_pending = task.status.State is TaskState.PENDING
    return get_task_consumer(state, task) if is_pending and may_have_claims(state, task) else None


def _find_serving_claim_task(state: State, node: Node | None, pin: Pin) -> Task | None:
    """Return a task that uses these claims and still serves traffic while its node is down."""
    if node is None or not node.is_serving:
        return None
    claim_ids = {claim.id for claim in pin.claims}
    claim_tasks = (
        task
        for task in sorted(state.tasks.by(node=node.id), key=lambda task: task.slot_name)
        if is_live_task(task)
        and any(claim.id in claim_ids for claim in list_task_claims(state, task))
    )
    return find_serving_task(state, claim_tasks)


def _explain_other_writer(state: State, task: Task) -> str:
    """Return why a pinned task waits for another writer of its data; "" if it does not."""
    if (former := _find_former_writer(state, task)) is not None:
        return f"waits for the task {former.slot_name} to stop, which writes to the same data"
    consumer = get_task_consumer(state, task)
    if consumer and task.one_off is None and (reason := explain_stale_data(state, consumer)):
        return f"waits for complete data: {reason}"
    conflict = consumer and find_task_conflict(state, task, consumer, task.node_id)
    return f"waits for {conflict.describe()}" if conflict else ""


def _find_former_writer(state: State, task: Task) -> Task | None:
    """Return a task of a removed or scaled-to-zero service that still uses this task's data.

    Such a task exists briefly after a service is renamed, or removed and recreated.
    """
    consumer = get_task_consumer(state, task)
    for other in state.tasks.by(node=task.node_id) if consumer and task.node_id != NO_NODE else ():
        if other.service_id == task.service_id or other.one_off or not is_live_task(other):
            continue
        service = state.services.get(other.service_id)
        replicated = service and service.spec.Mode.Replicated
        is_shutting_down = service and (
            service.is_removed or (replicated and replicated.Replicas == 0)
        )
        former = get_task_consumer(state, other) if is_shutting_down else None
        if consumer and former and _writes_same_data(consumer, former):
            return other
    return None


def _writes_same_data(first: VolumeConsumer, second: VolumeConsumer) -> bool:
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
    if has_disk_fault(node):
        return "cannot write to its disk"
    if node.status.State == NodeState.DISCONNECTED:
        return "takes no new tasks while its daemon restarts or its disk is full"
    if node.status.State == NodeState.UNKNOWN:
        return "has not reported to the new leader yet"
    return "is down"
