"""Find the claims that apply to a task, and the services that must run on the same node.

A claim pins a volume, a host directory or a stateful slot to a node, called its *home*. A task
*follows* the claims on the data that it mounts: it runs only on their home node.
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
from manager.state.objects.stack import StackRevision
from manager.state.objects.task import Task
from manager.state.queries.mounts import list_mounts
from manager.state.queries.scopes import may_use_volume
from skep.api.types.node_volumes import VolumeStorage
from skep.api.types.services import ServiceSpec
from skep.api.types.stacks import NAMESPACE_LABEL, StackDefaults
from skep.api.unnamed_volumes import build_anonymous_volume_name

State: TypeAlias = View | Transaction

_MAX_SLOTS: Final = 1000
"""The maximum number of a service's slots that are checked for per-slot volumes."""


class VolumeUser(Struct, frozen=True, kw_only=True):
    """A slot that may mount data. Slot 0 stands for a job, or for all slots of a service.

    has_homes:  whether the stack's defaults automatically claim the data that the slot writes.
    """

    spec: ServiceSpec
    stack: str
    has_homes: bool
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

    def in_slot(self, slot: int) -> VolumeUser:
        """Return another slot of the same service."""
        slot = slot if self.spec.Mode.Replicated is not None else 0
        return replace(self, slot=slot, mounts=list_data_mounts(self.spec, slot))


Planned: TypeAlias = Mapping[str, VolumeUser | None]
"""The services of a stack by name; None if a service ignores claims or is being removed."""


def has_homes(state: State, stack: str) -> bool:
    """Return whether a stack's defaults enable automatic claims for its data."""
    latest = _find_latest_revision(state, stack)
    return latest is not None and latest.defaults is not StackDefaults.V0_3


def build_volume_user(spec: ServiceSpec, stack: str, *, has_homes: bool) -> VolumeUser | None:
    """Return a service's `VolumeUser` (slot 0); None if the service is exempt from claims."""
    if (
        spec.Mode.Global is not None
        or spec.Mode.GlobalJob is not None
        or is_claim_exempt(spec.Labels)
    ):
        return None
    mounts = list_data_mounts(spec, 0)
    return VolumeUser(spec=spec, stack=stack, has_homes=has_homes, slot=0, mounts=mounts)


def get_service_user(state: State, service: Service) -> VolumeUser | None:
    """Return the `VolumeUser` of a stored service; None if it is exempt from claims."""
    stack = get_owner(service)
    return build_volume_user(service.spec, stack, has_homes=has_homes(state, stack))


def get_task_user(state: State, task: Task) -> VolumeUser | None:
    """Return the `VolumeUser` of a task's slot, built from the task's own spec."""
    service = state.services.get(task.service_id) if task.slot or task.one_off else None
    if service is None:
        return None
    # A one-off task lacks the label `skep.stateful`, but uses the data of its service's slot.
    labels = task.service_labels if task.one_off is None else service.spec.Labels
    spec = replace(service.spec, TaskTemplate=task.spec, Labels=labels)
    stack = get_owner(service)
    user = build_volume_user(spec, stack, has_homes=has_homes(state, stack))
    return user and user.in_slot(task.slot)


def may_have_claims(state: State, template_owner: Task | Service) -> bool:
    """Return whether a task or a service can have a claim at all; a cheap precheck."""
    if isinstance(template_owner, Task):
        template, name = template_owner.spec, template_owner.service_name
    else:
        template, name = template_owner.spec.TaskTemplate, template_owner.spec.Name
    return bool(list_mounts(template) or (name and state.claims.count(service=name)))


def list_slots(state: State, user: VolumeUser) -> list[VolumeUser]:
    """Return each slot of a service; only the first if there is no per-slot data."""
    first, replicated = user.in_slot(1), user.spec.Mode.Replicated
    has_slot_claims = any(claim.slot for claim in state.claims.by(service=user.name))
    if not has_slot_claims and not any(mount.is_per_slot for mount in first.mounts):
        return [first]
    count = min((replicated and replicated.Replicas) or 1, _MAX_SLOTS)
    return [user.in_slot(slot) for slot in range(1, count + 1)]


def needs_home(state: State, user: VolumeUser, mount: DataMount) -> bool:
    """Return whether a mount needs a claim for its data."""
    return user.has_homes and mount.is_written and not is_on_shared_storage(state, mount.source)


def has_claims(state: State, service: Service) -> bool:
    """Return whether claims apply to a service. Checking its first slot is sufficient."""
    user = get_service_user(state, service) if may_have_claims(state, service) else None
    return user is not None and bool(list_followed_claims(state, user.in_slot(1)))


def has_home(state: State, service: Service, volume: str, slot: int = 1) -> bool:
    """Return whether a service is protected from silently moving away from a volume.

    It is protected if the volume is or will be pinned to a node, or if a label on the service or
    the volume declares that each node may have its own copy.
    """
    service_user = get_service_user(state, service)
    user = service_user and service_user.in_slot(slot)
    mount = next((m for m in (user.mounts if user else ()) if m.source == volume), None)
    if user is None or mount is None or is_stateful(service.spec):
        return True
    return needs_home(state, user, mount) or bool(find_mount_claims(state, user, mount))


def is_on_shared_storage(state: State, volume: str) -> bool:
    """Return whether all nodes that have a volume, such as an external one, report it as remote."""
    copies = state.unfiltered.node_volumes.by(volume=volume)
    return bool(copies) and all(copy.storage == VolumeStorage.SHARED for copy in copies)


def list_followed_claims(state: State, user: VolumeUser) -> list[Claim]:
    """Return the claims for the data that a slot mounts. The slot's own claim comes first."""
    slot_claim = (
        state.claims.get(claim_id(user.name, user.slot)) if is_stateful(user.spec) else None
    )
    claims = [] if slot_claim is None else [slot_claim]
    for mount in user.mounts:
        is_in_slot_claim = slot_claim is not None and mount.source in slot_claim.sources
        claims += [
            c for c in find_mount_claims(state, user, mount) if c.source or not is_in_slot_claim
        ]
    return _unique([*claims, *list_anonymous_claims(state, user)])


def list_task_claims(state: State, task: Task) -> list[Claim]:
    """Return the claims for the data that a task mounts."""
    user = get_task_user(state, task) if may_have_claims(state, task) else None
    return [] if user is None else list_followed_claims(state, user)


def list_service_claims(state: State, user: VolumeUser) -> list[Claim]:
    """Return the claims for the data that any slot of a service mounts."""
    return _unique(c for slot in list_slots(state, user) for c in list_followed_claims(state, slot))


def list_claim_services(state: State, claim: Claim) -> list[Service]:
    """Return the services whose tasks may follow a claim."""
    services = state.services.by(name=claim.service_name) if claim.service_name else []
    if claim.source and not claim.slot:
        services += state.services.by(mount=claim.source)
        services += state.services.by(label=f"{NAMESPACE_LABEL}={claim.owner}")
    return [*{service.id: service for service in services}.values()]


def find_mount_claims(state: State, user: VolumeUser, mount: DataMount) -> list[Claim]:
    """Return the claims on a mount's volume or host directory, including stateful slots'."""
    if mount.kind is DataKind.FOLDER:
        return [c for c in state.claims.by(folders=user.realm) if mount.overlaps(c.source)]
    claims = [
        claim
        for claim in state.claims.by(source=mount.source)
        if may_use_volume(state, user.stack, mount.source, claim.owner)
        and (claim.source or _follows_slot_claim(state, user, claim))
    ]
    # Under an access policy, another scope's volume with this name is not the stack's own.
    return [claim for claim in claims if claim.owner == user.stack] or claims


def list_anonymous_claims(state: State, user: VolumeUser) -> list[Claim]:
    """Return the claims on a slot's anonymous volumes, except those replaced by another mount.

    Managers do not inspect images, so a volume missing from the spec may be declared by the image.
    """
    claims = state.claims.by(unnamed=f"{user.name}.{user.slot}") if user.slot else []
    if not claims:
        return []
    mounts = list_mounts(user.spec.TaskTemplate)
    replaced = {build_anonymous_volume_name(user.name, user.slot, mount.Target) for mount in mounts}
    replaced -= {mount.source for mount in user.mounts}
    return [claim for claim in claims if claim.source not in replaced]


def list_sharers(
    state: State, user: VolumeUser, planned: Planned | None = None
) -> list[VolumeUser]:
    """Return a service, and all services that share data with it, directly or indirectly.

    planned:  the services that a deploy is about to write, keyed by name. Defaults to those of the
              deploy in progress, which starts its jobs before it writes the other services.
    """
    if not any(not mount.is_per_slot for mount in user.mounts):
        return [user.in_slot(0)]
    planned = _get_planned_services(state, user) if planned is None else planned
    group = {user.name: user.in_slot(0)}
    queue, visited = [*group.values()], set[tuple[str, str]]()
    for member in queue:
        for mount in member.mounts:
            if (member.realm, mount.source) not in visited:
                visited.add((member.realm, mount.source))
                for other in _list_direct_sharers(state, member, mount, planned):
                    if other.name not in group:
                        queue.append(group.setdefault(other.name, other))
    return queue


def iter_services_sharing_mount(
    state: State, user: VolumeUser, mount: DataMount, planned: Planned | None = None
) -> Iterator[tuple[VolumeUser, DataMount]]:
    """Yield the other services whose slots all mount this data, with their mounts."""
    planned = _get_planned_services(state, user) if planned is None else planned
    is_bind_mount = mount.kind is DataKind.FOLDER
    label = f"{NAMESPACE_LABEL}={user.stack}"
    stored = (
        state.services.by(label=label) if is_bind_mount else state.services.by(mount=mount.source)
    )
    others = (get_service_user(state, s) for s in stored if not s.is_removed)
    for other in (*planned.values(), *(o for o in others if o and o.name not in planned)):
        if other is None or other.name == user.name:
            continue
        for other_mount in other.mounts:
            is_same = other_mount.kind is mount.kind and mount.overlaps(other_mount.source)
            if is_same and _may_share(state, user, other, mount):
                yield other, other_mount


def _list_direct_sharers(
    state: State, user: VolumeUser, mount: DataMount, planned: Planned
) -> list[VolumeUser]:
    pairs = [*iter_services_sharing_mount(state, user, mount, planned)]
    has_claim = any(claim.source for claim in find_mount_claims(state, user, mount))
    if has_claim or any(needs_home(state, *pair) for pair in [(user, mount), *pairs]):
        return [other for other, _ in pairs]
    stateful = [
        other for other, other_mount in pairs if is_stateful(other.spec) and other_mount.is_written
    ]
    return stateful if mount.kind is DataKind.VOLUME else []


def _may_share(state: State, first: VolumeUser, second: VolumeUser, mount: DataMount) -> bool:
    if mount.kind is DataKind.FOLDER:
        return first.realm == second.realm
    return may_use_volume(state, first.stack, mount.source, second.stack) and may_use_volume(
        state, second.stack, mount.source, first.stack
    )


def _follows_slot_claim(state: State, user: VolumeUser, claim: Claim) -> bool:
    """Return whether a slot must be co-located with a stateful slot that uses the same volume.

    In release 0.3.0, replicas, and services with different constraints, could each use a separate
    copy of such a volume. That behaviour is preserved in stacks without automatic claims.
    """
    if user.has_homes:
        return True
    if not is_stateful(user.spec) or claim.service_name.lower() == user.name.lower():
        return False
    node, placement = state.nodes.get(claim.node_id), user.spec.TaskTemplate.Placement
    constraints = parse_constraints(placement.Constraints if placement else ())
    return not constraints or (node is not None and is_met(constraints, node))


def _get_planned_services(state: State, user: VolumeUser) -> dict[str, VolumeUser | None]:
    revision = _find_latest_revision(state, user.stack)
    if revision is None or revision.state.is_final:
        return {}
    return {
        name: build_volume_user(saved.spec, user.stack, has_homes=user.has_homes)
        for name, saved in revision.snapshot.services.items()
    }


def _find_latest_revision(state: State, stack: str) -> StackRevision | None:
    revisions = state.stack_revisions.by(stack=stack) if stack else []
    return max(revisions, key=lambda revision: revision.number, default=None)


def _unique(claims: Iterable[Claim]) -> list[Claim]:
    return [*{claim.id: claim for claim in claims}.values()]
