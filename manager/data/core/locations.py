"""Find the node that has a volume's data."""

from __future__ import annotations

from msgspec import Struct

from manager.inventory.core.locations import has_volume
from manager.orchestrator.claims.core.consumers import State, get_task_consumer
from manager.orchestrator.claims.core.mounts import DataKind
from manager.orchestrator.claims.core.placement import get_hostname
from manager.state.objects.claim import Claim
from manager.state.objects.node import node_volume_id
from manager.state.objects.owners import get_owner
from manager.state.queries.node_status import get_node_name
from manager.state.queries.scopes import has_volume_access, may_use_volume
from manager.state.queries.targets import is_live_task
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import Conflict, NotFound
from skep.api.types.data.node_volumes import VolumeStorage
from skep.process.printable import sanitize_line


class UnknownVolume(NotFound):
    """No claim and no node has a volume of this name that the user may see."""

    def __init__(self, name: str) -> None:
        super().__init__(
            f"volume {sanitize_line(name[:255])} not found: `skep volume ls` lists the volumes of "
            "all nodes"
        )


class DataLocation(Struct, frozen=True, kw_only=True):
    """A volume with its node, which may be down or removed. `claims` is empty without a home."""

    name: str
    owner: str
    node_id: str
    claims: list[Claim]


def locate_data(
    state: State, name: str, rights: Rights | Unrestricted = UNRESTRICTED, owner: str | None = None
) -> DataLocation:
    """Return a volume's home, or else the only node that has the volume.

    owner:  find only this stack's volume, since another scope may use the same name.
    Errors:  UnknownVolume; Conflict if the name stands for data on several nodes.
    """
    state = state.unfiltered
    claims = [c for c in state.claims.by(source=name) if c.node_id and may_list(rights, c.owner)]
    copies = [copy for copy in state.node_volumes.by(volume=name) if may_list(rights, copy.owner)]
    stacks = {claim.owner for claim in claims} | {copy.owner for copy in copies}
    owners = _select_owners(state, name, stacks, owner)
    claims = [claim for claim in claims if claim.owner in owners]
    claims = [claim for claim in claims if claim.owner == owner] or claims
    copies = [copy for copy in copies if copy.owner in owners]
    places = {c.node_id: c.owner for c in claims} or {c.node_id: c.owner for c in copies}
    places = places or {
        node_id: stack
        for node_id, stack in _find_unreported(state, name, rights).items()
        if owner is None or has_volume_access(state, owner, name, stack)
    }
    if not places or name.startswith("/"):
        raise UnknownVolume(name)
    if len(places) > 1:
        remedy = (
            ": log in as a user of its scope, or give one of them another name"
            if claims
            else f": choose one with `skep volume adopt {name} NODE`"
        )
        # A claim outlives its node.
        hostnames = {claim.node_id: get_hostname(state, claim) for claim in claims}
        names = (hostnames.get(id_) or get_node_name(state, id_) for id_ in sorted(places))
        raise Conflict(f"the nodes {', '.join(names)} each have their own volume {name}{remedy}")
    [(node_id, stack)] = places.items()
    return DataLocation(name=name, owner=stack, node_id=node_id, claims=claims)


def list_node_data(state: State, node_id: str, rights: Rights | Unrestricted) -> list[DataLocation]:
    """Return the volumes whose home is a node, and those without a home that its replicas write to.

    Errors:  Conflict if other nodes have one of the latter too.
    """
    state = state.unfiltered
    owners = {name: c.owner for c in state.claims if c.node_id == node_id for name in c.volumes}
    for task in filter(is_live_task, state.tasks.by(node=node_id)):
        slot = get_task_consumer(state, task)
        for mount in slot.mounts if slot else ():
            if slot and mount.kind is DataKind.VOLUME and mount.is_written:
                owners.setdefault(mount.source, slot.stack)
    locations = []
    for name, owner in sorted(owners.items()):
        copy = state.node_volumes.get(node_volume_id(node_id, name))
        is_local = copy.storage == VolumeStorage.LOCAL if copy else False
        if may_list(rights, owner) and (is_local or has_volume(state, node_id, name) is None):
            claims = [claim for claim in state.claims.by(source=name) if claim.node_id == node_id]
            at_home = DataLocation(name=name, owner=owner, node_id=node_id, claims=claims)
            locations.append(at_home if claims else locate_data(state, name, rights, owner))
    return [at for at in locations if at.node_id == node_id and not at.name.startswith("/")]


def _select_owners(state: State, name: str, owners: set[str], stack: str | None) -> set[str]:
    """Return the stacks whose volume a name stands for, if several scopes use it.

    Any team can create a volume with the name of another's. That must not hide the original.
    """
    if stack is not None:
        return {owner for owner in owners if has_volume_access(state, stack, name, owner)}
    return {owner for owner in owners if may_use_volume(state, "", name, owner)} or owners


def _find_unreported(state: State, name: str, rights: Rights | Unrestricted) -> dict[str, str]:
    """Return the nodes, with the owner, on which tasks mount a volume that no report lists."""
    return {
        task.node_id: get_owner(service)
        for service in state.services.by(mount=name)
        for task in filter(is_live_task, state.tasks.by(service=service.id))
        if may_list(rights, get_owner(service)) and has_volume(state, task.node_id, name) is None
    }


def may_list(rights: Rights | Unrestricted, stack: str) -> bool:
    """Return whether a user may see where a stack's data is."""
    return rights is UNRESTRICTED or rights.allows("list", "claim", stack)
