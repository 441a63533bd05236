"""Find the node that has a volume's data."""

from __future__ import annotations

from msgspec import Struct

from manager.orchestrator.claims.core.adoption import format_node_names
from manager.orchestrator.claims.core.consumers import State
from manager.state.objects.claim import Claim
from manager.state.objects.node import node_volume_id
from skep.api.access.rights import Rights
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.errors import Conflict, NotFound
from skep.api.types.node_volumes import VolumeStorage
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
    storage: str = VolumeStorage.LOCAL.value


def locate_data(
    state: State, name: str, rights: Rights | Unrestricted = UNRESTRICTED, owner: str | None = None
) -> DataLocation:
    """Return a volume's home, or else the only node that has the volume.

    owner:  prefer this stack's volume, since another scope may use the same name.
    Errors:  UnknownVolume; Conflict if the name stands for data on several nodes.
    """

    def is_visible(stack: str) -> bool:
        return rights is UNRESTRICTED or rights.allows("list", "claim", stack)

    state = state.unfiltered
    claims = [c for c in state.claims.by(source=name) if c.node_id and is_visible(c.owner)]
    claims = [claim for claim in claims if claim.owner == owner] or claims
    copies = [copy for copy in state.node_volumes.by(volume=name) if is_visible(copy.owner)]
    copies = [copy for copy in copies if copy.owner == owner] or copies
    places = {c.node_id: c.owner for c in claims} or {c.node_id: c.owner for c in copies}
    if not places or name.startswith("/"):
        raise UnknownVolume(name)
    if len(places) > 1:
        remedy = "" if claims else f": choose one with `skep claim adopt {name} NODE`"
        raise Conflict(
            f"the nodes {format_node_names(state, sorted(places))} each have their own volume "
            f"{name}{remedy}"
        )
    [(node_id, stack)] = places.items()
    copy = state.node_volumes.get(node_volume_id(node_id, name))
    storage = VolumeStorage.LOCAL.value if copy is None else copy.storage
    return DataLocation(name=name, owner=stack, node_id=node_id, claims=claims, storage=storage)
