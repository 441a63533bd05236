"""List the data of a lost node that a recovery takes care of."""

from __future__ import annotations

from collections.abc import Collection
from functools import partial

from msgspec import Struct, field

from manager.data.core.locations import DataLocation
from manager.orchestrator.claims.core.consumers import State, get_service_consumer
from manager.state.objects.owners import get_owner
from manager.state.queries.node_status import get_node_name, is_up
from manager.state.queries.scopes import has_volume_access, may_use_volume
from manager.state.queries.volume_ids import find_backup_record
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.types.data.node_volumes import VolumeStorage


class NodeData(Struct, frozen=True, kw_only=True):
    """The data of a lost node that a recovery takes care of, and the volumes that it leaves."""

    locations: list[DataLocation] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


def list_node_data(
    state: State, rights: Rights | Unrestricted, node_id: str, without: Collection[str]
) -> NodeData:
    """Return the data on a node that the user may restore."""

    def is_permitted(owner: str) -> bool:
        return rights is UNRESTRICTED or rights.allows("update", "claim", owner)

    data, left = NodeData(), []
    for claim in sorted(state.claims, key=lambda claim: claim.name):
        if claim.node_id == node_id and is_permitted(claim.owner):
            name = next(iter(claim.sources), claim.name)
            data.locations.append(
                DataLocation(name=name, owner=claim.owner, node_id=node_id, claims=[claim])
            )
    for copy in sorted(state.node_volumes.by(node=node_id), key=lambda copy: copy.name):
        name, is_local = copy.name, copy.storage == VolumeStorage.LOCAL
        # Another scope may have a volume of the same name.
        is_same = partial(may_use_volume, state, copy.owner, name)
        has_home = any(is_same(claim.owner) for claim in state.claims.by(source=name))
        is_settled = copy.copy_of or name in without or has_home
        if is_settled or not is_local or not is_permitted(copy.owner):
            continue
        record = find_backup_record(state, name, copy.owner)
        copies = [other for other in state.node_volumes.by(volume=name) if is_same(other.owner)]
        others = [c for c in copies if c.node_id != node_id and is_up(state.nodes.get(c.node_id))]
        has_backup = record is not None and record.last_good is not None
        if has_backup and others:
            data.problems.append(_explain_duplicate(name, get_node_name(state, others[0].node_id)))
        elif has_backup:
            data.locations.append(
                DataLocation(name=name, owner=copy.owner, node_id=node_id, claims=[])
            )
        elif _is_written(state, name, copy.owner):
            data.problems.append(
                f"the volume {name} had no home and has no backup, so its service may be running "
                f"on an empty one; `--without {name}` gives it up"
            )
        else:
            left.append(name)
    if left:
        data.warnings.append(
            f"these volumes of {get_node_name(state, node_id)} have neither a home nor a backup, "
            f"so no service waits for them, and they are not restored: {', '.join(left)}"
        )
    return data


def _explain_duplicate(volume: str, node_name: str) -> str:
    return (
        f"the volume {volume} had no home, and {node_name} has another of that name, perhaps an "
        f"empty one: to replace that, use `skep volume adopt {volume} {node_name}` and "
        f"`skep volume restore {volume} --replace`"
    )


def _is_written(state: State, volume: str, owner: str) -> bool:
    """Return whether a service keeps data in a volume, other than a cache or one for each node."""
    consumers = (
        get_service_consumer(state, service)
        for service in state.services.by(mount=volume)
        if has_volume_access(state, get_owner(service), volume, owner)
    )
    mounts = (mount for consumer in consumers if consumer for mount in consumer.mounts)
    return any(mount.source == volume and mount.is_written for mount in mounts)
