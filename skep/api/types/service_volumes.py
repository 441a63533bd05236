"""The response to GET /services/{id}/volumes. Not in Docker's API."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct

from skep.api.types.hazards import Hazard


class VolumePlacement(StrEnum):
    """The mechanism that keeps a service's tasks with a volume's data."""

    HOME = "home"
    """The tasks run on the volume's home node."""
    PER_NODE = "per-node"
    """Each node may have its own copy, as with a cache or a global service."""
    REMOTE = "remote"
    """Every node may reach the same data."""
    NONE = "none"
    """The tasks only prefer the nodes that have it."""


class ServiceVolume(Struct, frozen=True, kw_only=True):
    """A named volume of a service.

    Placement:  a `VolumePlacement`.
    Home:       the name of its home node; "" if it has none, or none yet.
    Nodes:      the first few of the `NodeCount` nodes that have a copy, most recently used first.
    """

    Name: str
    Target: str
    IsReadOnly: bool
    Placement: str
    Home: str
    Nodes: list[str]
    NodeCount: int


class ServiceVolumes(Struct, frozen=True, kw_only=True):
    """The named volumes of a service's first 20 slots, and their hazards."""

    Volumes: list[ServiceVolume]
    Hazards: list[Hazard]
