"""Declare the guards of a task's data, and foresee the conflicts for which a node refuses a start.

The rules themselves are in skep/api/writers.py.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping
from itertools import chain

from msgspec.structs import replace

from manager.orchestrator.claims.core.consumers import (
    State,
    VolumeConsumer,
    build_consumer,
    list_claim_services,
    list_consumer_claims,
    needs_claim,
)
from manager.orchestrator.claims.core.labels import is_stateful
from manager.orchestrator.claims.core.mounts import DataKind
from manager.orchestrator.core.overlap import is_exclusive, iter_exclusive_sources
from manager.state.objects.claim import Claim
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.mounts import SourceExpander, list_mounts
from manager.state.queries.scopes import may_use_volume
from manager.state.queries.stacks import find_latest
from manager.state.queries.targets import is_live_task
from skep.api.behavior_changes.v0_4 import VOLUME_HOMES
from skep.api.behavior_changes.v0_5_data import PRIVATE_DATA, SECOND_DATABASE_SERVERS
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.data.claims import EXCLUSIVE_LABEL, PRIVATE_LABEL, SINGLE_LABEL
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, StackDefaults
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec
from skep.api.writer_index import WriterIndex
from skep.api.writers import (
    WriteConflict,
    Writer,
    build_accesses,
    get_server_mark,
    get_writer_image,
    is_same_program,
    iter_writable_mounts,
    select_writer_labels,
)


def build_guard_labels(state: State, task: Task, slot: VolumeConsumer) -> dict[str, str]:
    """Return the labels by which the node guards the data of a task."""
    service = state.services.require(task.service_id)
    labels = _build_slot_guards(state, service, slot, get_data_defaults(state, slot.stack))
    if task.one_off is not None:
        # A one-off task is meant to run beside its service, unless it is a second server.
        single = labels.pop(EXCLUSIVE_LABEL, "") or labels.pop(SINGLE_LABEL, "")
        run, replica = to_task_writer(task), _build_writer(service.id, service.spec, slot.slot, {})
        has_database = any(access.is_database for access in run.accesses)
        is_judged = replica.is_declared_server or not ignores_guesses(state)
        is_strict = PRIVATE_LABEL in labels or (is_judged and (has_database or run.is_server))
        if single and is_strict and is_same_program(run, replica):
            labels[SINGLE_LABEL] = single
    return labels


def ignores_guesses(state: State) -> bool:
    """Return whether the compatibility level permits a second server beside a guessed database."""
    return is_change_disabled(state, SECOND_DATABASE_SERVERS)


def to_task_writer(task: Task, guards: Mapping[str, str] | None = None) -> Writer:
    """Return a task as its node sees it, or will see it with these guard labels."""
    spec = ServiceSpec(Name=task.service_name, Labels=task.service_labels, TaskTemplate=task.spec)
    return replace(_build_writer(task.id, spec, task.slot, guards or {}), name=task.slot_name)


def to_service_writer(
    state: State, service: Service, slot: int, defaults: StackDefaults | None = None
) -> Writer:
    """Return the next task of a slot as a writer, with the service's id and name.

    defaults:  those that a deploy is about to give the stack.
    """
    defaults = defaults or get_data_defaults(state, get_owner(service))
    consumer = build_slot(service, slot, defaults)
    guards = _build_slot_guards(state, service, consumer, defaults) if consumer else {}
    return _build_writer(service.id, service.spec, slot, guards)


def get_data_defaults(state: State, stack: str) -> StackDefaults:
    """Return the defaults that govern a stack's data; the oldest for a service without a stack."""
    latest = find_latest(state, stack) if stack else None
    return StackDefaults.V0_3 if latest is None else latest.defaults


def build_slot(service: Service, slot: int, defaults: StackDefaults) -> VolumeConsumer | None:
    """Return a slot's consumer under these defaults; None if the service is exempt from claims."""
    has_auto_claims = defaults.includes(VOLUME_HOMES)
    consumer = build_consumer(service.spec, get_owner(service), has_auto_claims=has_auto_claims)
    return consumer and consumer.in_slot(slot)


def with_private_data(writer: Writer) -> Writer:
    """Return a writer whose sole accesses keep other stacks out, as under the defaults 0.5.0."""
    accesses = (replace(a, is_private=a.is_private or a.is_exclusive) for a in writer.accesses)
    return replace(writer, accesses=tuple(accesses))


def wants_tasks(service: Service) -> bool:
    """Return whether a service is neither removed nor scaled to zero."""
    replicated = service.spec.Mode.Replicated
    return not service.is_removed and (replicated is None or replicated.Replicas != 0)


def list_roots(writers: Iterable[Writer]) -> set[str]:
    """Return the volumes of these writers, and "" if any writes to a folder."""
    return {access.location.partition("/")[0] for writer in writers for access in writer.accesses}


def may_write_to(template: TaskSpec, roots: set[str]) -> bool:
    """Return whether a task may overlap with the result of `list_roots`; a cheap precheck."""
    return any(
        "{{" in name or name.partition("/")[0] in roots
        for mount in iter_writable_mounts(list_mounts(template))
        for name in (mount.source, mount.real_path or mount.source)
    )


def is_same_data(state: State, conflict: WriteConflict) -> bool:
    """Return False for two scopes' volumes of one name, which the access policy keeps apart."""
    first, second, source = conflict.writer.stack, conflict.rival.stack, conflict.access.source
    return (
        conflict.access.location.startswith("/")
        or may_use_volume(state, first, source, second)
        or may_use_volume(state, second, source, first)
    )


def hide_rival(state: State, conflict: WriteConflict) -> WriteConflict:
    """Return a conflict without its rival's name, if the reader may not see that service."""
    if state.services.find(name=conflict.rival.service) is not None:
        return conflict
    return replace(conflict, rival=replace(conflict.rival, name="a service of another scope"))


def find_task_conflict(
    state: State, task: Task, slot: VolumeConsumer, node_id: str
) -> WriteConflict | None:
    """Return the conflict for which a pending task must stay away from its data's node."""
    # A client waits for a one-off task, so the node's refusal serves it better than a wait.
    if task.one_off is not None or not any(mount.is_written for mount in slot.mounts):
        return None
    writer = to_task_writer(task, build_guard_labels(state, task, slot))
    has_database = any(access.is_database for access in writer.accesses)
    roots = list_roots([writer])
    rivals = WriterIndex(
        to_task_writer(other)
        for other in state.tasks.by(node=node_id)
        # A replacement is assigned early, so that it pulls its image while the old task stops.
        if other.service_id != task.service_id or (has_database and other.slot != task.slot)
        if is_live_task(other) and may_write_to(other.spec, roots)
    )
    prior = _iter_prior_conflicts(state, task, writer, node_id)
    conflicts = chain(rivals.iter_conflicts(writer, ignores_guesses=ignores_guesses(state)), prior)
    return next((conflict for conflict in conflicts if is_same_data(state, conflict)), None)


def _iter_prior_conflicts(
    state: State, task: Task, writer: Writer, node_id: str
) -> Iterator[WriteConflict]:
    """Yield conflicts with services that had the data first, even if they have no task just now.

    Otherwise a waiting task would take over a database's files while that database restarts.
    """
    own_service = state.services.require(task.service_id)
    for service in _iter_nearby_services(state, writer, node_id):
        if service.id == task.service_id or service.job is not None or not wants_tasks(service):
            continue
        rivals = WriterIndex([to_service_writer(state, service, 1)])
        if conflict := rivals.find_conflict(writer, ignores_guesses=ignores_guesses(state)):
            rank = _rank(state, service, conflict.rival_access.source, node_id)
            own_rank = _rank(state, own_service, conflict.access.source, node_id)
            if rank[0] < math.inf and rank < own_rank:
                yield conflict


def _iter_nearby_services(state: State, writer: Writer, node_id: str) -> Iterator[Service]:
    """Yield the services of the claims on a node that may cover a writer's data."""
    claims: list[Claim]
    if any(access.location.startswith("/") for access in writer.accesses):
        claims = [*state.claims.scan()]  # no index finds nested folders
    else:
        claims = [c for access in writer.accesses for c in state.claims.by(source=access.source)]
    services = (s for c in claims if c.node_id == node_id for s in list_claim_services(state, c))
    roots, unique = list_roots([writer]), {service.id: service for service in services}
    yield from (s for s in unique.values() if may_write_to(s.spec.TaskTemplate, roots))


def _rank(state: State, service: Service, source: str, node_id: str) -> tuple[float, int, str]:
    """Order rivals: first the stack with the oldest claim on the data, then the oldest service."""
    slot = build_slot(service, 1, get_data_defaults(state, get_owner(service)))
    claimed_ns = (
        claim.meta.created_ns
        for claim in (list_consumer_claims(state, slot) if slot else ())
        if slot and (claim.realm, claim.node_id) == (slot.realm, node_id)
        if source in claim.sources
    )
    return min(claimed_ns, default=math.inf), service.meta.created_ns, service.id


def _build_slot_guards(
    state: State, service: Service, slot: VolumeConsumer, defaults: StackDefaults
) -> dict[str, str]:
    # Services of 0.3.0 start beside containers outside the swarm.
    single_label = EXCLUSIVE_LABEL if slot.has_auto_claims else SINGLE_LABEL
    single = [*iter_exclusive_sources(state, service, slot)]
    if is_stateful(slot.spec) and not slot.has_auto_claims:  # the slot's claim has its volumes
        volumes = (mount for mount in slot.mounts if mount.kind is DataKind.VOLUME)
        single += (mount.source for mount in volumes if is_exclusive(state, service, mount))
    labels = {single_label: ",".join(dict.fromkeys(single))}
    if defaults.includes(PRIVATE_DATA):
        labels[PRIVATE_LABEL] = ",".join(
            mount.source
            for mount in slot.mounts
            if mount.is_written and not mount.is_shared and needs_claim(state, slot, mount)
        )
    return {key: sources for key, sources in labels.items() if sources}


def _build_writer(
    writer_id: str, spec: ServiceSpec, slot: int, guards: Mapping[str, str]
) -> Writer:
    container = spec.TaskTemplate.ContainerSpec or ContainerSpec()
    expander = SourceExpander(spec.Name, spec.Labels)
    mounts = iter_writable_mounts(
        replace(mount, Source=expander.expand(mount.Source or "", slot))
        for mount in container.Mounts
    )
    labels = select_writer_labels({**spec.Labels, **guards})
    return Writer(
        id=writer_id,
        name=spec.Name,
        stack=spec.Labels.get(NAMESPACE_LABEL, ""),
        service=spec.Name,
        image=get_writer_image(container.Image, labels),
        command=(*container.Command, *container.Args),
        accesses=build_accesses(container.Image, mounts, labels),
        is_declared_server=get_server_mark(labels),
    )
