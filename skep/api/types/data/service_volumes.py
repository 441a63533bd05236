"""The response to GET /services/{id}/volumes. Not in Docker's API."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct

from skep.api.types.deploys.hazards import Hazard


class VolumePlacement(StrEnum):
    """How a service's tasks are placed relative to a volume's data."""

    HOME = "home"
    """The volume is pinned to one node, its home, and the tasks run there."""
    PER_NODE = "per-node"
    """Each node may have its own copy, as with a cache or a global service."""
    REMOTE = "remote"
    """The volume is on remote storage that any node can access."""
    NONE = "none"
    """The tasks prefer nodes that have the volume, but may run elsewhere."""


class ServiceVolume(Struct, frozen=True, kw_only=True):
    """A named volume of a service.

    Placement:  a `VolumePlacement`.
    Home:       the name of the node that it is pinned to; "" if it is not pinned, or not yet.
    Nodes:      the first few of the `NodeCount` nodes that have a copy, most recently used first.
    IsUnfilled: a data copy has yet to create it, and leaves nothing if the service is removed.
    """

    Name: str
    Target: str
    IsReadOnly: bool
    Placement: str
    Home: str
    Nodes: list[str]
    NodeCount: int
    IsUnfilled: bool = False


class ServiceVolumes(Struct, frozen=True, kw_only=True):
    """The named volumes of a service's first 20 slots, and the risks to their data."""

    Volumes: list[ServiceVolume]
    Hazards: list[Hazard]
