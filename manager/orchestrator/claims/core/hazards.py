"""Predict which data would be left behind on a node by a change to a stack's services.

Each finding is a *hazard*: a message and a remedy, which the deploy plan shows.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import Final

from manager.inventory.core.changes import find_inventory
from manager.inventory.core.locations import has_volume
from manager.orchestrator.claims.core.consumers import (
    ConsumersByName,
    State,
    VolumeConsumer,
    list_consumer_claims,
    list_slots,
    may_have_claims,
    needs_claim,
)
from manager.orchestrator.claims.core.labels import is_claim_exempt, is_single_server
from manager.orchestrator.claims.core.mounts import (
    DataKind,
    DataMount,
    list_data_mounts,
    to_data_mount,
)
from manager.orchestrator.claims.core.node_choice import list_suitable_nodes
from manager.orchestrator.claims.core.placement import get_hostname
from manager.state.objects.claim import Claim
from manager.state.objects.service import Service
from manager.state.queries.mounts import list_mounts
from manager.state.queries.replication import is_replication_group
from skep.api.databases import declares_database, get_program_image, is_database, is_database_server
from skep.api.image_mounts import get_unpinned_source
from skep.api.labels.table.databases import DATABASE, DatabaseKind
from skep.api.labels.volume_use import is_member_state
from skep.api.mount_targets import clean_target
from skep.api.types.data.claims import describe_data
from skep.api.types.deploys.hazards import Hazard, HazardKind
from skep.api.types.services import ServiceSpec

_RELEASES_WITHOUT_IMAGE_VOLUMES: Final = ("0.1.", "0.2.", "0.3.")


def iter_hazards(
    state: State, before: ConsumersByName, after: ConsumersByName, declared: Collection[str]
) -> Iterator[Hazard]:
    """Yield the data hazards of changing a stack's services from `before` to `after`.

    The services named in `declared` are also checked for missing volumes.
    """
    retained_claim_ids = {
        c.id for consumer in after.values() for _, c in _list_claims(state, consumer)
    }
    for name, old in before.items():
        if old and (new := after.get(name)) and is_group_reduced(old.spec, new.spec):
            continue
        for slot, claim in _list_claims(state, old):
            if name in after:
                yield from _iter_claim_hazards(state, slot, after[name], claim)
            elif claim.id not in retained_claim_ids and claim.volumes:
                data = _describe_data(state, claim, claim.volumes[0])
                message = f"it is removed, and leaves {data} behind"
                hazard = build_data_hazard(name, message, suggest_keeping_data(claim.volumes[0]))
                may_be_renamed = bool(after.keys() - before.keys())
                is_harmful = may_be_renamed or _holds_lasting_data(slot, claim.volumes[0])
                yield hazard.as_blocking("removed", *claim.volumes) if is_harmful else hazard
    for name in declared:
        if (new := after[name]) is not None:
            yield from _iter_missing_volume_hazards(state, before.get(name), new)


def is_group_reduced(old: ServiceSpec, new: ServiceSpec) -> bool:
    """Return whether a group becomes a single server that keeps all of the first member's data.

    A single server does not need the member's own state.
    """
    if not is_replication_group(old) or not is_single_server(new) or is_claim_exempt(new.Labels):
        return False
    kept = {(m.source, m.target) for m in list_data_mounts(new, 1) if m.is_written}
    written = [
        (mount, data)
        for mount in list_mounts(old.TaskTemplate)
        if (data := to_data_mount(old, 1, mount)) and data.is_written
    ]
    dropped = [mount for mount, data in written if (data.source, data.target) not in kept]
    return len(dropped) < len(written) and all(map(is_member_state, dropped))


def iter_global_hazards(
    state: State, specs: Iterable[ServiceSpec], consumers: ConsumersByName
) -> Iterator[Hazard]:
    """Yield a hazard for each global service that mounts a volume pinned to a node."""
    writers = {
        mount.source: consumer.name
        for consumer in filter(None, consumers.values())
        for mount in consumer.mounts
        if mount.kind is DataKind.VOLUME and needs_claim(state, consumer, mount)
    }
    for spec in specs:
        is_global = spec.Mode.Global is not None or spec.Mode.GlobalJob is not None
        for mount in list_data_mounts(spec, 0) if is_global else ():
            if mount.source in writers:
                yield build_data_hazard(
                    spec.Name,
                    f"it is global, so it gets the volume {mount.source} of "
                    f"{writers[mount.source]} on one node, and a separate, empty volume on every "
                    "other node",
                    "make it a replicated service, or give the volume the label skep.volume=cache",
                )


def iter_old_node_hazards(state: State, stack: str, consumers: ConsumersByName) -> Iterator[Hazard]:
    """Yield a hazard if a service may run on a node too old to keep image-declared volumes."""
    old_node_ids = {
        node.id
        for node in state.nodes.scan()
        if node.description.Engine.EngineVersion.startswith(_RELEASES_WITHOUT_IMAGE_VOLUMES)
    }
    names = {
        node.display_name
        for consumer in (consumers.values() if old_node_ids else ())
        if consumer is not None and consumer.spec.Mode.Replicated is not None
        for node in list_suitable_nodes(state, [consumer])
        if node.id in old_node_ids
    }
    if names:
        yield Hazard(
            Kind=HazardKind.DATA.value,
            Object=f"stack {stack}",
            Message=f"an older Skep runs on {', '.join(sorted(names)[:10])}: if an image declares "
            "a VOLUME that the file does not mount, each task there starts with an empty one",
            Remedy="upgrade these nodes, or list the path under `volumes`",
        )


def _list_claims(
    state: State, consumer: VolumeConsumer | None
) -> list[tuple[VolumeConsumer, Claim]]:
    if consumer is None or not may_have_claims(state, Service(id="", spec=consumer.spec)):
        return []
    return [
        (slot, claim)
        for slot in list_slots(state, consumer)
        for claim in list_consumer_claims(state, slot)
    ]


def _iter_claim_hazards(
    state: State, old: VolumeConsumer, new: VolumeConsumer | None, claim: Claim
) -> Iterator[Hazard]:
    """Yield the hazards for one claim of one slot."""
    new = new and new.in_slot(old.slot)
    keeps_claim = new is not None and claim.id in {c.id for c in list_consumer_claims(state, new)}
    mounts = [mount for mount in old.mounts if mount.source in claim.volumes]
    if not mounts and claim.slot and claim.volumes and not keeps_claim:
        message = f"its tasks no longer get {_describe_data(state, claim, claim.volumes[0])}"
        hazard = build_data_hazard(old.name, message, suggest_keeping_data(claim.volumes[0]))
        is_harmful = new is not None or runs_database(old.spec)
        yield hazard.as_blocking("replaced", *claim.volumes) if is_harmful else hazard
    for mount in mounts:
        data = _describe_data(state, claim, mount.source)
        if change := _describe_change(new, mount, data, keeps_claim=keeps_claim):
            hazard = build_data_hazard(old.name, *change)
            successors = [
                (m.Type, get_unpinned_source(m), m.Target)
                for m in (list_mounts(new.spec.TaskTemplate) if new else ())
                if m.Source == mount.source or clean_target(m.Target) == mount.target
            ]
            is_replaced = any(source for _, source, _ in successors)
            if mount.is_written and (is_replaced or _holds_lasting_data(old, mount.source)):
                hazard = hazard.as_blocking(mount.source, mount.target, new is None, *successors)
            yield hazard


def _holds_lasting_data(slot: VolumeConsumer, source: str) -> bool:
    """Return False for read-only data, and for an unnamed volume, as of `node_modules`."""
    return runs_database(slot.spec) or any(
        mount.source == source and mount.is_written and mount.kind is not DataKind.ANONYMOUS
        for mount in slot.mounts
    )


def runs_database(spec: ServiceSpec) -> bool:
    """Return whether a service declares a database, or its command or a mount suggests one."""
    if DATABASE.find(spec.Labels):
        return declares_database(spec.Labels)
    container = spec.TaskTemplate.ContainerSpec
    if container is None:
        return False
    image = get_program_image(container.Image, spec.Labels)
    return is_database_server(image, [*container.Command, *container.Args]) or any(
        not mount.ReadOnly and is_database(image, mount.Target) for mount in container.Mounts
    )


def serves_database(spec: ServiceSpec) -> bool:
    """Return whether a service runs a database for other services, which excludes SQLite."""
    return runs_database(spec) and DATABASE.read(spec.Labels) is not DatabaseKind.SQLITE


def _describe_change(
    new: VolumeConsumer | None, mount: DataMount, data: str, *, keeps_claim: bool
) -> tuple[str, str] | None:
    """Return a message and a remedy if a mount loses its data, which `data` describes."""
    same_source = [m for m in new.mounts if m.source == mount.source] if new else []
    if same_source and keeps_claim:
        if any(other.target == mount.target for other in same_source):
            return None
        return (
            f"it mounts {data} at {same_source[0].target} instead of {mount.target}",
            f"keep the target {mount.target}, unless the program now uses {same_source[0].target}",
        )
    sources = {m.Source for m in list_mounts(new.spec.TaskTemplate)} if new else set()
    if new is None or same_source or mount.source in sources:
        return (
            f"it no longer stays with {data}: a new task may start on an empty volume",
            "revert the change to the label skep.stateful or skep.volume, or to the driver",
        )
    successor = next((m for m in new.mounts if m.target == mount.target), None)
    if successor is not None:
        message = f"it gets {describe_data(successor.source)} at {mount.target}, instead of {data}"
        return message, suggest_keeping_data(mount.source)
    return f"it no longer mounts {data}", suggest_keeping_data(mount.source)


def _iter_missing_volume_hazards(
    state: State, old: VolumeConsumer | None, new: VolumeConsumer
) -> Iterator[Hazard]:
    """Yield the hazards for deleted volumes, and for anonymous volumes that cannot be adopted."""
    for _, claim in _list_claims(state, new):
        inventory = find_inventory(state.unfiltered, claim.node_id)
        is_inventory_fresh = (
            inventory is not None and inventory.meta.updated_ns > claim.meta.updated_ns
        )
        is_volume = claim.source in claim.volumes and not claim.source.startswith("/")
        if (
            is_volume
            and is_inventory_fresh
            and has_volume(state, claim.node_id, claim.source) is False
        ):
            yield build_data_hazard(
                new.name,
                f"{_describe_data(state, claim, claim.source)} was deleted, "
                "so its tasks cannot start",
                f"restore it, or use `skep volume release {claim.name}` to start on an empty "
                "volume",
            )
    if old is not None and new.has_auto_claims and not old.has_auto_claims:
        slot = new.in_slot(1)
        claimed = {claim.source for claim in list_consumer_claims(state, slot)}
        for mount in slot.mounts:
            if mount.kind is DataKind.ANONYMOUS and mount.source not in claimed:
                yield build_data_hazard(
                    new.name,
                    f"its unnamed volume at {mount.target} will be empty in its next task",
                    f"copy the data out first: `docker cp {new.name}.1:{mount.target} .`",
                )


def _describe_data(state: State, claim: Claim, source: str) -> str:
    # For example, "the volume db on node-1".
    return f"{describe_data(source)} on {get_hostname(state, claim)}"


def suggest_keeping_data(source: str) -> str:
    """Return the remedy for a volume or a folder that a service no longer gets."""
    if source.startswith("/"):
        return f"to keep the data, mount {source}, or copy it first"
    return f"to keep the data, mount a volume with `name: {source}`; it is not deleted"


def build_data_hazard(service_name: str, message: str, remedy: str) -> Hazard:
    """Return a hazard for the data of a service."""
    kind = HazardKind.DATA.value
    return Hazard(Kind=kind, Object=f"service {service_name}", Message=message, Remedy=remedy)
