"""The life cycle of a claim, which binds data to a node.

A claim changes state in the same transaction as the task that causes the change.

               task assigned               container created
    no claim ────────────────► reserved ─────────────────────► bound
       ▲ ▲                        │                              │
       │ └────────────────────────┘                              │
       │     task ended without a container                      │
       └─────────────────────────────────────────────────────────┘
                            skep volume release

A reserved claim has a node but no volumes. It already pins the slot, because an unresponsive node
may have started the task. Two cases skip the reservation and are bound immediately: a slot that ran
before `skep.stateful` was set, and volumes declared by an image, which only the node can discover.

New data is preferably placed on a node that holds the data of the service's dependencies. The
service is already down whenever its database is, so keeping its own data on a second node would
only add another point of failure.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import chain

from msgspec.structs import replace

from manager.orchestrator.claims.core.architectures import record_architecture
from manager.orchestrator.claims.core.consumers import (
    State,
    VolumeConsumer,
    find_mount_claims,
    get_service_consumer,
    get_task_consumer,
    has_auto_claims,
    iter_services_sharing_mount,
    list_anonymous_claims,
    list_colocation_group,
    list_consumer_claims,
    may_have_claims,
    needs_claim,
    uses_claim,
)
from manager.orchestrator.claims.core.first_starts import (
    build_wait_labels,
    expect_first_start,
    record_first_start,
)
from manager.orchestrator.claims.core.groups import (
    explain_stale_data,
    get_generation,
    is_successor,
    list_ending_claims,
    list_free_nodes,
    needs_own_node,
    record_member,
    record_primary,
)
from manager.orchestrator.claims.core.image_volumes import record_run
from manager.orchestrator.claims.core.labels import (
    is_bound_task,
    is_stateful,
    is_stateful_task,
    list_slot_volumes,
)
from manager.orchestrator.claims.core.mounts import list_data_mounts
from manager.orchestrator.claims.core.node_choice import choose_group_node, count_tasks
from manager.orchestrator.claims.core.passwords import record_passwords
from manager.orchestrator.claims.core.placement import find_pin
from manager.orchestrator.claims.core.same_node import find_member_node, list_followed_members
from manager.orchestrator.claims.core.writers import build_guard_labels, find_task_conflict
from manager.orchestrator.core.database_passwords import lacks_password
from manager.orchestrator.core.dependencies import find_service, parse_dependencies
from manager.orchestrator.core.overlap import has_several_replicas
from manager.orchestrator.core.same_image import has_same_image
from manager.state.core.additions import FIELDS, KINDS
from manager.state.core.query import View
from manager.state.core.tables import CLAIMS, slot_key
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim, claim_id, source_claim_id
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.mounts import list_mounts
from manager.state.queries.stacks import list_services
from manager.state.queries.targets import is_live_task
from manager.state.queries.volume_operations import find_hold
from skep.api.anonymous_volumes import is_anonymous_volume_name
from skep.api.databases import declares_database
from skep.api.errors import SkepError
from skep.api.labels.replication import has_role_probe
from skep.api.types.data.claims import (
    CLAIMED_VOLUMES_LABEL,
    CLAIMS_LABEL,
    GENERATION_LABEL,
    HAS_DATA_LABEL,
    KEEPS_ANONYMOUS_LABEL,
    PROVISIONAL,
    SUCCESSOR_LABEL,
    format_claim_names,
)
from skep.api.types.data.replication import MemberRole
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskState

# Volumes of earlier specs stay in the claim, so that a rollback finds them.
_MAX_EARLIER_VOLUMES = 50


def find_slot_claim(state: View | Transaction, task: Task) -> Claim | None:
    """Return the claim on a task's slot, or None if there is none or the task is not stateful."""
    if not is_stateful_task(task):
        return None
    return state.claims.get(claim_id(task.service_name, task.slot))


def has_container(task: Task) -> bool:
    """Return whether a task's node has created its container, and therefore its volumes."""
    return task.status.ContainerStatus is not None


def adopt_slot(tx: Transaction, task: Task) -> None:
    """Bind a new task's slot to the node where it ran before `skep.stateful` was set."""
    # An older leader may have stored `skep.stateful` before all managers could read claims.
    if not is_stateful_task(task) or tx.schema < KINDS[CLAIMS.kind] or find_slot_claim(tx, task):
        return
    predecessors = _list_slot_tasks(tx, task)
    if any(map(is_stateful_task, predecessors)):
        return  # the claim was released, or its task never started
    started = [other for other in predecessors if has_container(other)]
    if started:
        # During a rollout the slot has two running tasks. The older one has the data.
        running = [other for other in started if other.status.State <= TaskState.RUNNING]
        writer = running[0] if running else started[-1]
        tx.claims.create(_with_volumes(_build_slot_claim(tx, writer), writer))


def reserve_node(tx: Transaction, task: Task) -> Task | None:
    """Claim the node that a task is being assigned to, and return the task to store.

    Returns None if the task's data is on another node, or held: the scheduler's decision is stale.
    """
    has_claims = may_have_claims(tx, task)
    consumer = (
        get_task_consumer(tx, task)
        if has_claims or NAMESPACE_LABEL in task.service_labels
        else None
    )
    is_pinned = has_claims and consumer is not None and find_pin(tx, consumer).node_id
    members = [] if is_pinned else list_followed_members(tx, task)
    if members and find_member_node(tx, members) not in ("", task.node_id):
        return None
    # An older leader may have stored `skep.stateful` before all managers could read claims.
    if consumer is None or tx.schema < KINDS[CLAIMS.kind]:
        return task
    labels = {}
    if has_claims or is_stateful_task(task):
        pin = find_pin(tx, consumer)
        is_stale = task.one_off is None and explain_stale_data(tx, consumer)
        if pin.node_id not in ("", task.node_id) or find_hold(tx, pin.claims) or is_stale:
            return None
        is_decided = members or pin.node_id
        pinned_id = task.node_id if is_decided else _choose_initial_node(tx, consumer, task.node_id)
        if pinned_id:
            _reserve(tx, consumer, replace(task, node_id=pinned_id))
        if pinned_id != task.node_id:
            return None
        # An earlier decision of the same batch may have assigned another writer.
        if find_pin(tx, consumer).node_id and find_task_conflict(tx, task, consumer, pinned_id):
            return None
        labels = _hand_over_data(tx, consumer, task)
    if _keeps_anonymous_volumes(tx, consumer):
        may_be_provisional = tx.schema >= FIELDS[Claim]["only_task_id"]
        labels[KEEPS_ANONYMOUS_LABEL] = PROVISIONAL if may_be_provisional else ""
    labels |= build_wait_labels(tx, consumer, task)
    return replace(task, service_labels={**task.service_labels, **labels}) if labels else task


def _hand_over_data(tx: Transaction, consumer: VolumeConsumer, task: Task) -> dict[str, str]:
    """Record that a task gets its slot's data, and return the task's labels."""
    labels = {SUCCESSOR_LABEL: ""} if task.one_off is None and is_successor(tx, consumer) else {}
    record_start(tx, task)
    labels |= _build_claim_labels(tx, consumer) | build_guard_labels(tx, task, consumer)
    claim = find_slot_claim(tx, task) if has_role_probe(task.service_labels) else None
    if claim is None or tx.schema < FIELDS[Claim]["last_role"]:
        return labels | expect_first_start(tx, consumer, task)
    # No first start is expected: a member's new volume may be filled from another member.
    record_member(tx, claim)
    if tx.claims.require(claim.id).last_role is not MemberRole.UNKNOWN:
        labels[HAS_DATA_LABEL] = ""
    generation = get_generation(tx, consumer)
    return labels | ({GENERATION_LABEL: str(generation)} if generation else {})


def record_start(tx: Transaction, task: Task) -> None:
    """End a replication group once its successor has a node and may start.

    A successor that only waits at READY ends nothing, since its update can still be undone.
    """
    may_start = task.node_id and task.desired_state is TaskState.RUNNING and task.one_off is None
    consumer = get_task_consumer(tx, task) if may_start and list_mounts(task.spec) else None
    if consumer is not None and (claims := list_ending_claims(tx, consumer)):
        _end_group(tx, consumer, claims)


def _end_group(tx: Transaction, successor: VolumeConsumer, claims: Sequence[Claim]) -> None:
    """Release the volumes of a group's members, except those that the successor mounts."""
    kept = {mount.source for mount in successor.mounts}
    earlier = (tx.claims.get(source_claim_id(c.realm, name)) for c in claims for name in c.sources)
    # A time still grows after the cluster's state was restored from an older backup.
    generation = max([tx.now_ns, *(claim.generation + 1 for claim in earlier if claim)])
    for claim in claims:
        if is_stateful(successor.spec) and claim.id == claim_id(successor.name, successor.slot):
            volumes = [name for name in claim.volumes if name in kept]
            reserved = [name for name in claim.reserved if name in kept]
            tx.claims.update(replace(claim, volumes=volumes, reserved=reserved, last_role=None))
        else:
            tx.claims.remove(claim.id)
        for source in claim.sources:
            own = Claim(id=source_claim_id(claim.realm, source), owner=claim.owner, source=source)
            if source in kept:
                own = _extract_source_claim(tx, successor, claim, source)
            store_claim(tx, replace(own, generation=generation))


def _extract_source_claim(
    tx: Transaction, consumer: VolumeConsumer, slot_claim: Claim, source: str
) -> Claim:
    """Return the claim that keeps one volume of a slot's claim on its node."""
    claim = tx.claims.get(source_claim_id(consumer.realm, source))
    if claim is None or not claim.node_id:
        is_bound = source in slot_claim.volumes
        claim = build_claim(tx, consumer, source, slot_claim.node_id, is_bound=is_bound)
    point = slot_claim.restores.get(source)
    return replace(claim, restores={source: point}) if point else claim


def record_status(tx: Transaction, old: Task, task: Task) -> None:
    """Handle a status report: bind the task's volumes, or drop an unused reservation."""
    record_first_start(tx, old, task)
    record_primary(tx, old, task)
    if not has_container(old):
        _bind_volumes(tx, task)
    record_run(tx, old, task)
    is_writing = has_container(task) and declares_database(task.service_labels)
    if is_writing and task.one_off is None and (consumer := get_task_consumer(tx, task)):
        record_architecture(tx, consumer, task.node_id)
        # `old` covers a task that has run since before the claims had this record.
        if any(t.status.State is TaskState.RUNNING and not lacks_password(t) for t in (old, task)):
            record_passwords(tx, consumer, task.node_id)


def _bind_volumes(tx: Transaction, task: Task) -> None:
    if (claim := find_slot_claim(tx, task)) is not None and claim.node_id == task.node_id:
        _update_slot_claim(tx, claim, task)
    consumer = get_task_consumer(tx, task) if is_bound_task(task) else None
    if consumer is None:
        return
    for claim in list_consumer_claims(tx, consumer):
        if claim.source and claim.reserved and claim.node_id == task.node_id:
            _update_source_claim(tx, claim, task)
    # A task that was stopped may report late, after its claims were released or moved.
    if task.desired_state <= TaskState.RUNNING:
        for source in task.status.UnnamedVolumes or ():
            if not tx.claims.count(source=source):
                claim = build_claim(tx, consumer, source, task.node_id, is_bound=True)
                is_provisional = task.service_labels[KEEPS_ANONYMOUS_LABEL] == PROVISIONAL
                store_claim(tx, replace(claim, only_task_id="" if is_provisional else None))


def build_claim(
    state: State, consumer: VolumeConsumer, source: str, node_id: str, *, is_bound: bool
) -> Claim:
    """Return a new claim for a volume or a host directory."""
    node = state.nodes.get(node_id)
    return Claim(
        id=source_claim_id(consumer.realm, source),
        service_name=consumer.name,
        slot=consumer.slot if is_anonymous_volume_name(consumer.name, consumer.slot, source) else 0,
        node_id=node_id,
        hostname=node_id if node is None else node.description.Hostname,
        owner=consumer.stack,
        source=source,
        volumes=[source] if is_bound else [],
        reserved=[] if is_bound else [source],
    )


def store_claim(tx: Transaction, claim: Claim) -> Claim:
    """Store a new claim, overwriting the tombstone of a released claim with the same id."""
    if (released := tx.claims.get(claim.id)) is None:
        return tx.claims.create(claim)
    generation = max(claim.generation, released.generation)
    return tx.claims.update(replace(claim, meta=released.meta, generation=generation))


def _choose_initial_node(tx: Transaction, consumer: VolumeConsumer, proposed_id: str) -> str:
    """Return the node for a slot's new data; "" if a group has no free node for the member."""
    if needs_own_node(consumer.spec):
        free_ids = sorted(node.id for node in list_free_nodes(tx, consumer))
        if proposed_id not in free_ids:
            return min(free_ids, key=lambda node_id: tx.tasks.count(node=node_id), default="")
    if consumer.has_auto_claims and not has_auto_claims(tx, consumer.stack):
        # No deploy has adopted the data of this declared database.
        return _find_last_node(tx, consumer) or proposed_id
    group = list_colocation_group(tx, consumer)
    needs_pinning = any(needs_claim(tx, consumer, mount) for mount in group[0].mounts)
    preferred_ids = _list_dependency_node_ids(tx, group) if needs_pinning else []
    has_choice = len(group) > 1 or preferred_ids or (needs_pinning and count_tasks(group) > 1)
    return (
        choose_group_node(tx, group, [*preferred_ids, proposed_id]) if has_choice else proposed_id
    )


def _find_last_node(tx: Transaction, consumer: VolumeConsumer) -> str:
    """Return the node on which a slot last ran, unless it had a home there that was released."""
    services = tx.services.by(name=consumer.name)
    tasks = (task for service in services for task in tx.tasks.by(service=service.id))
    started = (task for task in tasks if task.slot == consumer.slot and task.running_ns)
    last = max(started, key=lambda task: task.running_ns, default=None)
    is_adoptable = last and not is_bound_task(last) and last.node_id in tx.nodes
    was_released = any(_was_released(tx, consumer, mount.source) for mount in consumer.mounts)
    return last.node_id if last and is_adoptable and not was_released else ""


def _was_released(tx: Transaction, consumer: VolumeConsumer, source: str) -> bool:
    claim = tx.claims.get(source_claim_id(consumer.realm, source))
    return claim is not None and not claim.node_id


def _reserve(tx: Transaction, consumer: VolumeConsumer, task: Task) -> None:
    """Reserve the task's node for its slot, and for any of its data that is not yet claimed."""
    if is_stateful_task(task):
        claim = find_slot_claim(tx, task) or tx.claims.create(_build_slot_claim(tx, task))
        new_volumes = [name for name in _list_volumes(task) if name not in claim.sources]
        if new_volumes and tx.schema >= FIELDS[Claim]["reserved"]:
            tx.claims.update(replace(claim, reserved=new_volumes))
    for mount in consumer.mounts:
        has_claim = any(mount.source in c.sources for c in find_mount_claims(tx, consumer, mount))
        # A reader may start before the writer, and must not create the volume elsewhere.
        pairs = chain([(consumer, mount)], iter_services_sharing_mount(tx, consumer, mount))
        if not has_claim and any(needs_claim(tx, *pair) for pair in pairs):
            store_claim(tx, build_claim(tx, consumer, mount.source, task.node_id, is_bound=False))


def _build_claim_labels(tx: Transaction, consumer: VolumeConsumer) -> dict[str, str]:
    claims = list_consumer_claims(tx, consumer)
    if not claims:
        return {}
    required = [claim for claim in claims if not claim.is_provisional]
    volumes = dict.fromkeys(name for claim in required for name in claim.volumes)
    labels = {CLAIMED_VOLUMES_LABEL: ",".join(volumes)}
    if [claim.id for claim in claims] != [claim_id(consumer.name, consumer.slot)]:
        names = {source: c.name for c in reversed(required) for source in c.sources}
        labels[CLAIMS_LABEL] = format_claim_names(names)
    return labels


def _keeps_anonymous_volumes(tx: Transaction, consumer: VolumeConsumer) -> bool:
    return consumer.slot > 0 and (
        consumer.has_auto_claims or bool(list_anonymous_claims(tx, consumer))
    )


def _update_slot_claim(tx: Transaction, claim: Claim, task: Task) -> None:
    if has_container(task):
        bound = _with_volumes(claim, task)
        if bound != claim:
            tx.claims.update(bound)
    elif not claim.volumes and not any(map(is_live_task, _list_slot_tasks(tx, task))):
        tx.claims.remove(claim.id)


def _update_source_claim(tx: Transaction, claim: Claim, task: Task) -> None:
    if has_container(task):
        consumer = get_task_consumer(tx, task)
        if consumer is not None and any(mount.source == claim.source for mount in consumer.mounts):
            tx.claims.update(replace(claim, volumes=[claim.source], reserved=[]))
    elif not is_live_task(task):
        others = filter(is_live_task, tx.tasks.by(node=task.node_id))
        if not any(uses_claim(tx, other, claim) for other in others):
            tx.claims.remove(claim.id)


def _list_slot_tasks(tx: Transaction, task: Task) -> list[Task]:
    """Return the stored tasks of a task's slot, oldest first."""
    tasks = tx.tasks.by(slot=slot_key(task.service_id, task.slot))
    return sorted(tasks, key=lambda other: other.meta.created_ns)


def _build_slot_claim(tx: Transaction, task: Task) -> Claim:
    node = tx.nodes.get(task.node_id)
    return Claim(
        id=claim_id(task.service_name, task.slot),
        service_name=task.service_name,
        slot=task.slot,
        node_id=task.node_id,
        hostname=task.node_id if node is None else node.description.Hostname,
        owner=get_owner(tx.services.get(task.service_id)),
    )


def _with_volumes(claim: Claim, task: Task) -> Claim:
    """Return a claim with the volumes of a task, followed by its earlier volumes."""
    volumes = _list_volumes(task)
    earlier = [name for name in claim.volumes if name not in volumes]
    return replace(claim, volumes=[*volumes, *earlier[:_MAX_EARLIER_VOLUMES]], reserved=[])


def _list_volumes(task: Task) -> list[str]:
    try:
        return list_slot_volumes(task.spec, task.service_name, task.service_labels, task.slot)
    except SkepError:  # a spec that predates `skep.stateful` may use unsupported placeholders
        return []


def _list_dependency_node_ids(state: State, group: Sequence[VolumeConsumer]) -> list[str]:
    """Return the ids of nodes holding the data of `group`'s dependencies, named volumes first."""
    consumers = (
        get_service_consumer(state, s) for s in _list_dependencies(state, [u.spec for u in group])
    )
    claims = [
        c
        for consumer in consumers
        if consumer
        for c in list_consumer_claims(state, consumer.in_slot(1))
    ]
    if not claims or _is_replicated_for_ha(state, group):
        return []
    return [*dict.fromkeys(claim.node_id for claim in sorted(claims, key=lambda c: c.slot))]


def _is_replicated_for_ha(state: State, group: Sequence[VolumeConsumer]) -> bool:
    """Return whether a co-located group of services is replicated to survive a node failure.

    Database replicas are detected whether they run as slots of one service or as separate services.
    """
    if any(has_several_replicas(u.spec) and any(m.is_per_slot for m in u.mounts) for u in group):
        return True
    names = {u.name for u in group}
    return any(
        other.spec.Name not in names
        and other.job is None
        and any(has_same_image(other.spec, u.spec) for u in group)
        and any(mount.is_written for mount in list_data_mounts(other.spec, 1))
        for other in list_services(state, group[0].stack)
    )


def _list_dependencies(state: State, specs: Sequence[ServiceSpec]) -> list[Service]:
    """Return the transitive dependencies of these specs, in breadth-first order."""
    queue, services = [*specs], dict[str, Service]()
    for spec in queue:
        for dependency in parse_dependencies(spec):
            service = find_service(state, spec, dependency.name)
            if service is not None and service.id not in services:
                queue.append(services.setdefault(service.id, service).spec)
    return [*services.values()]
