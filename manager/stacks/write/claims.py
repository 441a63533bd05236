"""Prepare a deploy's claims: adopt existing volumes, check placement, and report hazards.

A claim pins a volume or bind mount to a node. The services that mount the same data (its consumers)
form a *group*, which must run on one node. To *adopt* existing data is to create a claim for the
node that already holds it. A *hazard* is a risk that the plan shows to the user.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from manager.orchestrator.claims.core.adoption import (
    format_node_names,
    list_mounting_tasks,
    list_nodes_with_copy,
    list_running_node_ids,
    predates_claim_release,
)
from manager.orchestrator.claims.core.binding import build_claim, store_claim
from manager.orchestrator.claims.core.consumers import (
    State,
    VolumeConsumer,
    build_consumer,
    find_mount_claims,
    has_auto_claims,
    is_on_shared_storage,
    list_colocation_group,
    list_group_claims,
    list_slots,
    needs_claim,
)
from manager.orchestrator.claims.core.hazards import (
    iter_global_hazards,
    iter_hazards,
    iter_old_node_hazards,
)
from manager.orchestrator.claims.core.mounts import DataKind, DataMount
from manager.orchestrator.claims.core.node_choice import (
    count_tasks,
    iter_nodes_with_capacity,
    list_suitable_nodes,
)
from manager.orchestrator.claims.core.placement import (
    explain_no_common_node,
    explain_split,
    suggest_per_node_copies,
    suggest_remedy,
)
from manager.orchestrator.core.overlap import check_overlap, find_exclusive_source
from manager.scheduler.core.constraint import is_met, parse_constraints
from manager.stacks.core.changeset import Changeset
from manager.stacks.core.remarks import Remark
from manager.state.queries.stacks import list_services
from skep.api.types.data.claims import describe_data
from skep.api.types.deploys.hazards import HazardKind
from skep.api.types.services import ReplicatedService, ServiceMode, ServiceSpec


@dataclass(frozen=True, slots=True)
class _ServiceChanges:
    """A stack's services by name, before and after a deploy; None marks a stateless service.

    enables_pinning: this deploy enables volume pinning, by moving the stack to newer defaults.
    """

    before: dict[str, VolumeConsumer | None]
    after: dict[str, VolumeConsumer | None]
    enables_pinning: bool

    def is_unchanged(self, consumer: VolumeConsumer) -> bool:
        old = self.before.get(consumer.name)
        return (
            not self.enables_pinning
            and old is not None
            and _get_placement_key(old) == _get_placement_key(consumer)
        )


def prepare_volume_claims(
    changeset: Changeset, specs: Sequence[ServiceSpec], *, prunes: bool
) -> list[ServiceSpec]:
    """Prepare the claims for a stack's new specs. Call this before the services are written.

    Returns the old specs of renamed services, scaled to zero so that they release their data.
    """
    tx, stack = changeset.tx, changeset.stack
    was_pinned, pins_volumes = (
        has_auto_claims(tx, stack),
        changeset.rules.pins_volumes,
    )
    stored = {service.spec.Name: service.spec for service in list_services(tx, stack)}
    declared = {spec.Name: _with_default_mode(spec) for spec in specs}
    change = _ServiceChanges(
        before={
            name: build_consumer(s, stack, has_auto_claims=was_pinned) for name, s in stored.items()
        },
        after={
            name: build_consumer(spec, stack, has_auto_claims=pins_volumes)
            for name, spec in (declared if prunes else stored | declared).items()
        },
        enables_pinning=pins_volumes and not was_pinned,
    )
    changeset.remarks.extend(_iter_stack_hazards(changeset, change, specs))
    changeset.add_hazards(iter_hazards(tx, change.before, change.after, declared))
    planned = dict.fromkeys(stored) | change.after
    seen: set[str] = set()
    for consumer in filter(None, map(change.after.get, declared)):
        with changeset.attempt("service", consumer.name):
            if pins_volumes and consumer.name not in seen:
                group = list_colocation_group(tx, consumer, planned)
                seen.update(member.name for member in group)
                _place_group(changeset, change, group)
    return [*_iter_renamed_services(changeset, change, declared.keys(), prunes=prunes)]


def check_new_services(changeset: Changeset) -> None:
    """Reject new services whose rollout strategy cannot work. Call this after the writes."""
    tx, pins_volumes = changeset.tx, changeset.rules.pins_volumes
    for service in filter(None, map(tx.services.get, changeset.created_ids)):
        with changeset.attempt("service", service.spec.Name):
            consumer = build_consumer(service.spec, changeset.stack, has_auto_claims=pins_volumes)
            changeset.warn("service", service.spec.Name, check_overlap(tx, service, consumer))


def _iter_stack_hazards(
    changeset: Changeset, change: _ServiceChanges, specs: Sequence[ServiceSpec]
) -> Iterator[Remark]:
    tx, stack = changeset.tx, changeset.stack
    if changeset.rules.pins_volumes:
        yield from map(Remark.from_hazard, iter_global_hazards(tx, specs, change.after))
        yield from map(Remark.from_hazard, iter_old_node_hazards(tx, stack, change.after))
        if change.enables_pinning and change.before:
            yield Remark.hazard(
                HazardKind.DATA,
                f"stack {stack}",
                "its volumes get a home where their tasks run. If an image declares a "
                "VOLUME that the file does not mount, the next task starts with that volume "
                "empty; later tasks keep its data",
                "look for such volumes with `docker inspect SERVICE.1`, and copy their data "
                "out first: `docker cp SERVICE.1:PATH .`",
            )
    elif has_auto_claims(tx, stack):
        yield Remark.hazard(
            HazardKind.DATA,
            f"stack {stack}",
            "with the defaults 0.3.0, new volumes get no home; those that have one keep it",
            f"deploy with `{changeset.rules.defaults_flag}`",
        )


def _place_group(
    changeset: Changeset, change: _ServiceChanges, group: Sequence[VolumeConsumer]
) -> None:
    """Adopt the existing data of a group of consumers, or check that one node can run them all."""
    tx, first = changeset.tx, group[0]
    members = [consumer for consumer in group if consumer.name in change.after]
    if all(map(change.is_unchanged, members)):
        return
    errors = [
        error
        for consumer, mount in _iter_new_mounts(tx, change, members)
        if not find_mount_claims(tx, consumer, mount)
        and not is_on_shared_storage(tx, mount.source, consumer.stack)
        and (error := _adopt(changeset, group, consumer, mount))
    ]
    if not errors and first.mounts and count_tasks(group) > 1:
        errors = [*filter(None, [_explain_unplaceable(changeset, change, group)])]
    for error in dict.fromkeys(errors):
        changeset.refuse("service", first.name, error)


def _iter_new_mounts(
    state: State, change: _ServiceChanges, members: Sequence[VolumeConsumer]
) -> Iterator[tuple[VolumeConsumer, DataMount]]:
    for member in members:
        old = None if change.enables_pinning else change.before.get(member.name)
        for consumer in list_slots(state, member):
            known = [] if old is None else old.in_slot(consumer.slot).mounts
            for mount in consumer.mounts:
                if mount not in known and (mount.is_per_slot or consumer.slot <= 1):
                    yield consumer, mount


def _adopt(
    changeset: Changeset,
    group: Sequence[VolumeConsumer],
    consumer: VolumeConsumer,
    mount: DataMount,
) -> str:
    """Pin a mount's existing data to its node; return an error if it is on several nodes."""
    tx = changeset.tx
    tasks = [] if mount.kind is DataKind.ANONYMOUS else list_mounting_tasks(tx, consumer, mount)
    if not mount.is_written:
        # Pin read-only data only if it is a volume that exists on exactly one node.
        is_single = len(list_nodes_with_copy(tx, consumer, mount, tasks)) == 1
        if mount.kind is DataKind.BIND or not is_single:
            return ""
    node_ids = in_use = list_running_node_ids(tx, tasks)
    if not in_use:
        node_ids = [
            node_id
            for node_id in list_nodes_with_copy(tx, consumer, mount, tasks)
            if not predates_claim_release(tx, consumer.stack, mount.source, node_id)
        ]
        allowed = [id_ for id_ in node_ids if _meets_constraints(changeset, group, id_)]
        node_ids = allowed if len(allowed) == 1 else node_ids
    if len(node_ids) == 1:
        claim = build_claim(tx, consumer, mount.source, node_ids[0], is_bound=True)
        changeset.adopted.append(store_claim(tx, claim))
    if len(node_ids) <= 1:
        return ""
    name = consumer.name if mount.kind is DataKind.BIND else mount.source
    return (
        f"{describe_data(mount.source)} {'is in use' if in_use else 'exists'} on "
        f"{format_node_names(tx, node_ids)}: name the node that has the data with "
        f"`skep volume adopt {name} NODE`; or, {suggest_per_node_copies(mount.source)}"
    )


def _meets_constraints(changeset: Changeset, group: Sequence[VolumeConsumer], node_id: str) -> bool:
    placements = filter(None, (consumer.spec.TaskTemplate.Placement for consumer in group))
    constraints = [text for placement in placements for text in placement.Constraints]
    return is_met(parse_constraints(constraints), changeset.tx.nodes.require(node_id))


def _explain_unplaceable(
    changeset: Changeset, change: _ServiceChanges, group: Sequence[VolumeConsumer]
) -> str:
    """Return the reason that a group cannot run on a single node, or "" if it can.

    If the group is already pinned, the scheduler's dry run checks the node's capacity instead.
    """
    tx = changeset.tx
    if claims := list_group_claims(tx, group):
        if len({claim.node_id for claim in claims}) > 1:
            return explain_split(tx, claims)
        # Check constraints here if this deploy enables volume pinning: the scheduler's dry run does
        # not see that change yet, and pins only the services that use the claim directly.
        node = tx.nodes.get(claims[0].node_id) if change.enables_pinning else None
        if node is None or _meets_constraints(changeset, group, node.id):
            return ""
        names = ", ".join(consumer.name for consumer in group)
        return (
            f"it shares data that is on {node.display_name}, but the constraints of {names} do "
            f"not all allow that node: {suggest_remedy(tx, node, claims)}"
        )
    if not any(needs_claim(tx, consumer, mount) for consumer in group for mount in consumer.mounts):
        return ""
    nodes = list_suitable_nodes(tx, group)
    if next(iter_nodes_with_capacity(tx, group, nodes), None) is not None:
        return ""
    capacity_text = (
        "has room for all of them, given their reservations, host ports and limits on replicas "
        "per node"
    )
    return explain_no_common_node(group, capacity_text if nodes else "meets all their constraints")


def _iter_renamed_services(
    changeset: Changeset, change: _ServiceChanges, declared: Collection[str], *, prunes: bool
) -> Iterator[ServiceSpec]:
    """Yield the old spec of each renamed service, scaled to zero replicas.

    Pruning happens at the end of a deploy, too late to release the data for the new service.
    """
    new = [
        consumer
        for name in declared
        if name not in change.before and (consumer := change.after[name])
    ]
    for name, old in change.before.items():
        replicated = old and old.spec.Mode.Replicated
        if old is None or not replicated or not replicated.Replicas or name in declared:
            continue
        (service,) = changeset.tx.services.by(name=name)
        source = find_exclusive_source(changeset.tx, service)
        old_mounts = {(m.source, m.target) for m in old.in_slot(1).mounts if m.source == source}
        for consumer in (consumer for consumer in new if consumer.spec.Mode.Replicated is not None):
            if not any(
                m.is_written and (m.source, m.target) in old_mounts
                for m in consumer.in_slot(1).mounts
            ):
                continue
            if prunes:
                changeset.successors.setdefault(name, []).append(consumer.name)
                mode = replace(old.spec.Mode, Replicated=replace(replicated, Replicas=0))
                yield replace(old.spec, Mode=mode)
            else:
                changeset.refuse(
                    "service",
                    consumer.name,
                    f"it would write to {describe_data(source)} beside "
                    f"{name}, which is not in the file: deploy with --prune, which stops it first",
                )


def _with_default_mode(spec: ServiceSpec) -> ServiceSpec:
    """Return the spec with the default mode (one replica) if it has none."""
    if spec.Mode != ServiceMode():
        return spec
    return replace(spec, Mode=ServiceMode(Replicated=ReplicatedService(Replicas=1)))


def _get_placement_key(consumer: VolumeConsumer) -> object:
    """Return the fields of a service that determine where it can run."""
    placement = consumer.spec.TaskTemplate.Placement
    return (
        consumer.in_slot(1).mounts,
        consumer.spec.Mode,
        placement.Constraints if placement else [],
    )
