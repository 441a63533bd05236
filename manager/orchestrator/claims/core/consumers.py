"""Find the claims that apply to a task, and the services that must run on the same node.

A claim pins a volume, a host directory or a stateful slot to a node. A *consumer* is a service or
slot that mounts such data. Its tasks run only on the node to which the data is pinned.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import Final, TypeAlias

from msgspec import Struct
from msgspec.structs import replace

from manager.orchestrator.claims.core.labels import is_claim_exempt, is_stateful
from manager.orchestrator.claims.core.mounts import DataKind, DataMount, list_data_mounts
from manager.scheduler.core.constraint import is_met, parse_constraints
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim, claim_id
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.mounts import list_mounts
from manager.state.queries.scopes import may_use_volume
from manager.state.queries.stacks import find_latest
from manager.state.queries.volume_ids import list_volume_copies
from skep.api.anonymous_volumes import build_anonymous_volume_name
from skep.api.behavior_changes.v0_4 import SHARED_STATEFUL_VOLUMES, VOLUME_HOMES
from skep.api.databases import declares_database
from skep.api.types.data.node_volumes import VolumeStorage
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import ServiceSpec

State: TypeAlias = View | Transaction

_MAX_SLOTS: Final = 1000
"""The maximum number of a service's slots that are checked for per-slot volumes."""


class VolumeConsumer(Struct, frozen=True, kw_only=True):
    """A slot that may mount data. Slot 0 stands for a job, or for all slots of a service.

    has_auto_claims:  whether claims are created automatically for the data that the slot writes.
                      This depends on the stack's defaults, unless it declares a database.
    """

    spec: ServiceSpec
    stack: str
    has_auto_claims: bool
    slot: int
    mounts: list[DataMount]

    @property
    def name(self) -> str:
        """The name of the service."""
        return self.spec.Name

    @property
    def realm(self) -> str:
        """The namespace for bind mount claims: the stack, or the service if it has no stack."""
        return self.stack or self.name

    def in_slot(self, slot: int) -> VolumeConsumer:
        """Return the consumer for another slot of the same service."""
        slot = slot if self.spec.Mode.Replicated is not None else 0
        return replace(self, slot=slot, mounts=list_data_mounts(self.spec, slot))


ConsumersByName: TypeAlias = Mapping[str, VolumeConsumer | None]
"""The services of a stack by name; None if a service ignores claims or is being removed."""


def has_auto_claims(state: State, stack: str) -> bool:
    """Return whether a stack's defaults enable automatic claims for its data."""
    latest = find_latest(state, stack) if stack else None
    return latest is not None and latest.defaults.includes(VOLUME_HOMES)


def build_consumer(
    spec: ServiceSpec, stack: str, *, has_auto_claims: bool
) -> VolumeConsumer | None:
    """Return a service's `VolumeConsumer` (slot 0); None if the service is exempt from claims."""
    if (
        spec.Mode.Global is not None
        or spec.Mode.GlobalJob is not None
        or is_claim_exempt(spec.Labels)
    ):
        return None
    mounts = list_data_mounts(spec, 0)
    has_auto_claims = has_auto_claims or declares_database(spec.Labels)
    return VolumeConsumer(
        spec=spec, stack=stack, has_auto_claims=has_auto_claims, slot=0, mounts=mounts
    )


def get_service_consumer(state: State, service: Service) -> VolumeConsumer | None:
    """Return the `VolumeConsumer` of a stored service; None if it is exempt from claims."""
    stack = get_owner(service)
    return build_consumer(service.spec, stack, has_auto_claims=has_auto_claims(state, stack))


def get_task_consumer(state: State, task: Task) -> VolumeConsumer | None:
    """Return the `VolumeConsumer` of a task's slot, built from the task's own spec."""
    service = state.services.get(task.service_id) if task.slot or task.one_off else None
    if service is None or (task.one_off and task.one_off.operation_id):
        return None
    # A one-off task lacks the label `skep.stateful`, but uses the data of its service's slot.
    labels = task.service_labels if task.one_off is None else service.spec.Labels
    spec = replace(service.spec, TaskTemplate=task.spec, Labels=labels)
    stack = get_owner(service)
    consumer = build_consumer(spec, stack, has_auto_claims=has_auto_claims(state, stack))
    return consumer and consumer.in_slot(task.slot)


def may_have_claims(state: State, task_or_service: Task | Service) -> bool:
    """Return whether a task or a service can have a claim at all; a cheap precheck."""
    if isinstance(task_or_service, Task):
        template, name = task_or_service.spec, task_or_service.service_name
    else:
        template, name = task_or_service.spec.TaskTemplate, task_or_service.spec.Name
    return bool(list_mounts(template) or (name and state.claims.count(service=name)))


def list_slots(state: State, consumer: VolumeConsumer) -> list[VolumeConsumer]:
    """Return a consumer for each slot, or only for slot 1 if the service has no per-slot data."""
    first, replicated = consumer.in_slot(1), consumer.spec.Mode.Replicated
    has_slot_claims = any(claim.slot for claim in state.claims.by(service=consumer.name))
    if not has_slot_claims and not any(mount.is_per_slot for mount in first.mounts):
        return [first]
    count = min((replicated and replicated.Replicas) or 1, _MAX_SLOTS)
    return [consumer.in_slot(slot) for slot in range(1, count + 1)]


def needs_claim(state: State, consumer: VolumeConsumer, mount: DataMount) -> bool:
    """Return whether a mount needs a claim for its data."""
    return (
        consumer.has_auto_claims
        and mount.is_written
        and not is_on_shared_storage(state, mount.source, consumer.stack)
    )


def has_claims(state: State, service: Service) -> bool:
    """Return whether claims apply to a service. Checking its first slot is sufficient."""
    consumer = get_service_consumer(state, service) if may_have_claims(state, service) else None
    return consumer is not None and bool(list_consumer_claims(state, consumer.in_slot(1)))


def is_volume_protected(state: State, service: Service, volume: str, slot: int = 1) -> bool:
    """Return whether a service is protected from silently moving away from a volume.

    It is protected if the volume is or will be pinned to a node, or if a label on the service or
    the volume declares that each node may have its own copy.
    """
    service_consumer = get_service_consumer(state, service)
    consumer = service_consumer and service_consumer.in_slot(slot)
    mount = next((m for m in (consumer.mounts if consumer else ()) if m.source == volume), None)
    if consumer is None or mount is None or is_stateful(service.spec):
        return True
    return needs_claim(state, consumer, mount) or bool(find_mount_claims(state, consumer, mount))


def is_on_shared_storage(state: State, volume: str, stack: str) -> bool:
    """Return whether every node that has a volume reports that it is on shared storage."""
    copies = list_volume_copies(state, volume, stack)
    return bool(copies) and all(copy.storage == VolumeStorage.SHARED for copy in copies)


def list_consumer_claims(state: State, consumer: VolumeConsumer) -> list[Claim]:
    """Return the claims for the data that a slot mounts. The slot's own claim comes first."""
    slot_claim = (
        state.claims.get(claim_id(consumer.name, consumer.slot))
        if is_stateful(consumer.spec)
        else None
    )
    claims = [] if slot_claim is None else [slot_claim]
    for mount in consumer.mounts:
        is_in_slot_claim = slot_claim is not None and mount.source in slot_claim.sources
        claims += [
            c for c in find_mount_claims(state, consumer, mount) if c.source or not is_in_slot_claim
        ]
    return dedupe_claims([*claims, *list_anonymous_claims(state, consumer)])


def list_task_claims(state: State, task: Task) -> list[Claim]:
    """Return the claims for the data that a task mounts."""
    consumer = get_task_consumer(state, task) if may_have_claims(state, task) else None
    return [] if consumer is None else list_consumer_claims(state, consumer)


def uses_claim(state: State, task: Task, claim: Claim) -> bool:
    """Return whether a claim applies to a task."""
    return any(other.id == claim.id for other in list_task_claims(state, task))


def list_group_claims(state: State, group: Iterable[VolumeConsumer]) -> list[Claim]:
    """Return the claims for the data that any slot of these services mounts."""
    slots = (slot for consumer in group for slot in list_slots(state, consumer))
    return dedupe_claims(claim for slot in slots for claim in list_consumer_claims(state, slot))


def list_claim_services(state: State, claim: Claim) -> list[Service]:
    """Return the services to whose tasks a claim may apply."""
    services = state.services.by(name=claim.service_name) if claim.service_name else []
    if claim.source and not claim.slot:
        services += state.services.by(mount=claim.source)
        services += state.services.by(label=f"{NAMESPACE_LABEL}={claim.owner}")
    return [*{service.id: service for service in services}.values()]


def find_mount_claims(state: State, consumer: VolumeConsumer, mount: DataMount) -> list[Claim]:
    """Return the claims on a mount's volume or host directory, including stateful slot claims."""
    if mount.kind is DataKind.BIND:
        return [c for c in state.claims.by(folders=consumer.realm) if mount.overlaps(c.source)]
    claims = [
        claim
        for claim in state.claims.by(source=mount.source)
        if may_use_volume(state, consumer.stack, mount.source, claim.owner)
        and (claim.source or _is_pinned_by_slot_claim(state, consumer, claim))
    ]
    # Prefer the stack's own claims: under an access policy, another scope may use the same name.
    return [claim for claim in claims if claim.owner == consumer.stack] or claims


def list_anonymous_claims(state: State, consumer: VolumeConsumer) -> list[Claim]:
    """Return the claims on a slot's anonymous volumes, except those replaced by another mount.

    Managers do not inspect images, so a volume missing from the spec may be declared by the image.
    """
    claims = state.claims.by(unnamed=f"{consumer.name}.{consumer.slot}") if consumer.slot else []
    if not claims:
        return []
    mounts = list_mounts(consumer.spec.TaskTemplate)
    replaced = {
        build_anonymous_volume_name(consumer.name, consumer.slot, mount.Target) for mount in mounts
    }
    replaced -= {mount.source for mount in consumer.mounts}
    return [claim for claim in claims if claim.source not in replaced]


def list_colocation_group(
    state: State, consumer: VolumeConsumer, planned: ConsumersByName | None = None
) -> list[VolumeConsumer]:
    """Return a service, and all services that share data with it, directly or indirectly.

    planned:  the services that a deploy is about to store, keyed by name. Defaults to those of the
              deploy in progress, which starts its jobs before it stores the other services.
    """
    if all(mount.is_per_slot for mount in consumer.mounts):
        return [consumer.in_slot(0)]
    planned = _get_planned_services(state, consumer) if planned is None else planned
    group = {consumer.name: consumer.in_slot(0)}
    queue, visited = [*group.values()], set[tuple[str, str]]()
    for member in queue:
        for mount in member.mounts:
            if (member.realm, mount.source) not in visited:
                visited.add((member.realm, mount.source))
                for other in _list_services_sharing_data(state, member, mount, planned):
                    if other.name not in group:
                        queue.append(group.setdefault(other.name, other))
    return queue


def iter_services_sharing_mount(
    state: State, consumer: VolumeConsumer, mount: DataMount, planned: ConsumersByName | None = None
) -> Iterator[tuple[VolumeConsumer, DataMount]]:
    """Yield (service, mount) for each other service that mounts the same data in all its slots."""
    planned = _get_planned_services(state, consumer) if planned is None else planned
    is_bind_mount = mount.kind is DataKind.BIND
    label = f"{NAMESPACE_LABEL}={consumer.stack}"
    stored = (
        state.services.by(label=label) if is_bind_mount else state.services.by(mount=mount.source)
    )
    others = (get_service_consumer(state, s) for s in stored if not s.is_removed)
    for other in (*planned.values(), *(o for o in others if o and o.name not in planned)):
        if other is None or other.name == consumer.name:
            continue
        for other_mount in other.mounts:
            is_same = other_mount.kind is mount.kind and mount.overlaps(other_mount.source)
            if is_same and _may_share(state, consumer, other, mount):
                yield other, other_mount


def _list_services_sharing_data(
    state: State, consumer: VolumeConsumer, mount: DataMount, planned: ConsumersByName
) -> list[VolumeConsumer]:
    pairs = [*iter_services_sharing_mount(state, consumer, mount, planned)]
    has_claim = any(claim.source for claim in find_mount_claims(state, consumer, mount))
    if has_claim or any(needs_claim(state, *pair) for pair in [(consumer, mount), *pairs]):
        return [other for other, _ in pairs]
    stateful = [
        other for other, other_mount in pairs if is_stateful(other.spec) and other_mount.is_written
    ]
    return stateful if mount.kind is DataKind.VOLUME else []


def _may_share(
    state: State, first: VolumeConsumer, second: VolumeConsumer, mount: DataMount
) -> bool:
    if mount.kind is DataKind.BIND:
        return first.realm == second.realm
    return may_use_volume(state, first.stack, mount.source, second.stack) and may_use_volume(
        state, second.stack, mount.source, first.stack
    )


def _is_pinned_by_slot_claim(state: State, consumer: VolumeConsumer, claim: Claim) -> bool:
    """Return whether a slot must be co-located with a stateful slot that uses the same volume.

    In release 0.3.0, replicas, and services with different constraints, could each use a separate
    copy of such a volume. That behaviour is preserved in stacks without automatic claims. Below the
    level 0.4.0, so may any two services, and only those that are on one node stay together.
    """
    if consumer.has_auto_claims or (claim.last_role and not is_stateful(consumer.spec)):
        return True
    if not is_stateful(consumer.spec) or claim.service_name.lower() == consumer.name.lower():
        return False
    if is_change_disabled(state, SHARED_STATEFUL_VOLUMES):
        own = state.claims.get(claim_id(consumer.name, consumer.slot))
        return own is not None and own.node_id == claim.node_id
    node, placement = state.nodes.get(claim.node_id), consumer.spec.TaskTemplate.Placement
    constraints = parse_constraints(placement.Constraints if placement else ())
    return not constraints or (node is not None and is_met(constraints, node))


def _get_planned_services(
    state: State, consumer: VolumeConsumer
) -> dict[str, VolumeConsumer | None]:
    revision = find_latest(state, consumer.stack) if consumer.stack else None
    if revision is None or revision.state.is_final:
        return {}
    return {
        name: build_consumer(saved.spec, consumer.stack, has_auto_claims=consumer.has_auto_claims)
        for name, saved in revision.snapshot.services.items()
    }


def dedupe_claims(claims: Iterable[Claim]) -> list[Claim]:
    """Return the claims without duplicates, preserving their order."""
    return [*{claim.id: claim for claim in claims}.values()]
