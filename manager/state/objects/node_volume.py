"""The named volumes that nodes have reported."""

from __future__ import annotations

from hashlib import sha256

from manager.state.objects.meta import StoredObject
from skep.api.types.node_volumes import VolumeStorage


def node_volume_id(node_id: str, name: str) -> str:
    """Return the id of a node's volume."""
    return sha256(f"{node_id}/{name}".encode()).hexdigest()[:25]


class NodeVolume(StoredObject, frozen=True, kw_only=True):
    """A named volume on one node. `storage` is a `VolumeStorage`; `owner` is its stack, if any."""

    node_id: str = ""
    name: str = ""
    driver: str = "local"
    storage: str = VolumeStorage.LOCAL.value
    created_at: str = ""
    owner: str = ""


class VolumeInventory(StoredObject, frozen=True, kw_only=True):
    """A node's last report of its volumes; the id is the node's.

    digest:          "" while a report is being stored.
    is_complete:     the report had all of the node's named volumes.
    engine_version:  the version that reported. After a downgrade, the node may report no more.
    """

    digest: str = ""
    is_complete: bool = False
    engine_version: str = ""
