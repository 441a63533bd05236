"""Choose how a new volume is filled, and its node."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from msgspec import Struct
from msgspec.structs import replace

from manager.data.core.groups import DataGroup, list_tied_members
from manager.data.core.targets import Demand, choose_node
from manager.data.restores.core.volumes import define_volume, find_own_load
from manager.data.stack_copies.core.source import find_dump_container, find_recipe, locate_source
from manager.data.stack_copies.core.volumes import StackVolume
from manager.orchestrator.claims.core.consumers import (
    State,
    VolumeConsumer,
    list_consumer_claims,
)
from manager.orchestrator.claims.core.same_node import find_member_node
from manager.services.core.backup_settings import find_backup_settings
from manager.services.core.standby_admission import advise_dump, needs_one_moment
from manager.state.objects.restore import CopyOrigin, DumpLoad, RestoredVolume
from manager.state.objects.stack import DeployCopy
from manager.state.queries.node_release import has_engine_0_5
from skep.api.errors import Conflict
from skep.api.labels.table.backups import BACKUP_LOAD
from skep.api.labels.table.databases import DATABASE


class VolumeCopy(Struct, frozen=True):
    """The copy of one volume.

    batch:            equal for the volumes that one operation fills together.
    keeps_passwords:  the dump may have the source's accounts.
    """

    copy: DeployCopy
    batch: tuple[object, ...]
    keeps_passwords: bool = False


def plan_copy(
    state: State, volume: StackVolume, source: StackVolume, volumes: Mapping[str, StackVolume]
) -> VolumeCopy:
    """Plan the copy to one of a stack's `volumes`. Errors: UnknownVolume, Conflict, Unavailable."""
    located = locate_source(state, source.stack, source.name)
    origin = CopyOrigin(stack=source.stack, volumes=[source.name])
    copy = DeployCopy(
        service=volume.slots[0].name,
        node_id=_choose_home(state, volume, volumes),
        volumes=[_define(state, volume)],
        origin=replace(origin, is_shared=source.is_shared),
    )
    if not needs_one_moment(state, source.slots, source.name, source.stack):
        writers = sorted(slot.name for slot, mount in source.mounts if mount.is_written)
        return VolumeCopy(copy, (copy.node_id, located.node.id, source.is_shared, *writers))
    settings = find_backup_settings(state, source.name, source.stack)
    if not settings.dump:
        raise Conflict(
            f"the files of {source.name} cannot be copied while in use: in {source.stack}, "
            f"{advise_dump(state, settings)}"
        )
    find_dump_container(state, settings, located)
    load = _require_load(state, volume)
    own_settings = find_backup_settings(state, volume.name, volume.stack)
    dumper, loader = find_recipe(state, settings), find_recipe(state, own_settings)
    if dumper and (loader is None or loader.recipe is not dumper.recipe or not own_settings.dump):
        # Otherwise, the new stack's file could ask for the dump that has the passwords.
        raise Conflict(
            f"{source.name} holds {dumper.recipe.title}: give {own_settings.service_name} the "
            f"same label {DATABASE}, and settings that let the recipe dump and load it"
        )
    if dumper and loader and loader.recipe.copy_load:
        load = replace(load, command=loader.build_copy_load(), runs_init_scripts=True)
        origin = replace(origin, omits_passwords=bool(loader.recipe.copy_dump))
    copy = replace(
        copy,
        service=own_settings.service_name,
        volumes=[replace(copy.volumes[0], load=replace(load, service_id=""))],
        origin=replace(origin, is_dump=True),
    )
    has_accounts = dumper is None or dumper.recipe.stores_passwords
    batch = copy.service, load.slot, load.command, settings.service_name, settings.dump
    return VolumeCopy(copy, batch, has_accounts and not origin.omits_passwords)


def merge_copies(planned: Iterable[VolumeCopy]) -> list[DeployCopy]:
    """Return one copy for each batch, the dumps first."""
    batches: dict[object, DeployCopy] = {}
    for one in planned:
        first = batches.setdefault(one.batch, one.copy)
        if first is not one.copy:
            names = [*first.origin.volumes, *one.copy.origin.volumes]
            batches[one.batch] = replace(
                first,
                volumes=[*first.volumes, *one.copy.volumes],
                origin=replace(first.origin, volumes=names),
            )
    return sorted(batches.values(), key=lambda copy: not copy.origin.is_dump)


def is_plain_volume(state: State, volume: StackVolume) -> bool:
    """Return whether a volume is local and has no options, as a copy needs."""
    try:
        _define(state, volume)
    except Conflict:
        return False
    return True


def _define(state: State, volume: StackVolume) -> RestoredVolume:
    group = DataGroup(node_id="", sources=[], slots=volume.slots, claims=[], unclaimed={})
    return define_volume(state, volume.name, volume.stack, group, None)


def _require_load(state: State, volume: StackVolume) -> DumpLoad:
    load = find_own_load(state, volume.name, volume.stack)
    names = {slot.name for slot in volume.slots}
    if load is None or state.services.require(load.service_id).spec.Name not in names:
        raise Conflict(
            f"its data comes as a dump: give {min(names)} the source's label {DATABASE} or "
            f"{BACKUP_LOAD}"
        )
    return load


def _choose_home(state: State, volume: StackVolume, volumes: Mapping[str, StackVolume]) -> str:
    slots = _list_tied_slots(volume, volumes)
    home_ids = [claim.node_id for slot in slots for claim in list_consumer_claims(state, slot)]
    home_id = home_ids[0] if home_ids else find_member_node(state, list_tied_members(state, slots))
    nodes = [node for node in state.nodes if home_id in ("", node.id) and has_engine_0_5(node)]
    if not nodes:
        raise Conflict("its node needs release 0.5.0")
    demand = Demand(volumes=[volume.name], owner=volume.stack, source_id="", slots=slots)
    return choose_node(state, demand, nodes).id


def _list_tied_slots(
    volume: StackVolume, volumes: Mapping[str, StackVolume]
) -> list[VolumeConsumer]:
    """Return the slots that share a volume's node, because they mount it or each other's data."""
    queue, slots = volume.slots, dict[tuple[str, int], VolumeConsumer]()
    for slot in queue:
        if (slot.name, slot.slot) not in slots:
            slots[slot.name, slot.slot] = slot
            queue += [
                s for m in slot.mounts if m.source in volumes for s in volumes[m.source].slots
            ]
    return [*slots.values()]
