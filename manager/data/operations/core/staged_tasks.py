"""The mounts and the log of a one-off task that runs a service's image on staging volumes."""

from __future__ import annotations

from typing import Final

from msgspec import UNSET
from msgspec.structs import replace

from skep.api.types.containers import Mount
from skep.api.types.objects import Driver

READABLE_LOG: Final = Driver(Name="json-file", Options={"max-size": "1m", "max-file": "2"})
"""Lets the leader read the task's output, whichever log driver its service has."""


def is_harmless_mount(mount: Mount) -> bool:
    """Return whether a mount neither lets the task change data, nor creates an empty volume."""
    kind = mount.Type.lower() or "bind"
    return kind in ("tmpfs", "image") or (kind == "bind" and mount.ReadOnly is True)


def redirect_mount(mount: Mount, volume: str) -> Mount:
    """Return a writable mount of another volume, with the same target and subpath."""
    options = mount.VolumeOptions and replace(mount.VolumeOptions, Labels=UNSET, DriverConfig=UNSET)
    return Mount(Type="volume", Source=volume, Target=mount.Target, VolumeOptions=options)
