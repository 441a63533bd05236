"""The messages of the VolumeDriver protocol, and volume name validation.

Source: Docker's documentation, "Docker volume plugins", section "Volume plugin protocol".
"""

from __future__ import annotations

from typing import Any, Final

from msgspec import Struct, field

from skep.api.errors import InvalidArgument

_MAX_NAME_LENGTH: Final = 1024


class EmptyVolumeMessage(Struct, frozen=True):
    """The request for List and Capabilities, and the response to Create, Remove and Unmount."""


class VolumeNameRequest(Struct, frozen=True):
    """The request for Get, Path and Remove."""

    Name: str


class VolumeOptionsRequest(Struct, frozen=True):
    """The request for Create."""

    Name: str
    Opts: dict[str, str]


class VolumeMountRequest(Struct, frozen=True):
    """The request for Mount and Unmount. `ID` identifies the consumer of the volume."""

    Name: str
    ID: str


class PluginVolume(Struct, frozen=True):
    """A volume as its plugin describes it. Mount and Path return only `Mountpoint`."""

    Name: str = ""
    Mountpoint: str = ""
    CreatedAt: str = ""
    Status: dict[str, Any] | None = None


class PluginVolumeResponse(Struct, frozen=True):
    """The response to Get."""

    Volume: PluginVolume | None = None


class PluginVolumeList(Struct, frozen=True):
    """The response to List."""

    Volumes: list[PluginVolume] | None = None


class VolumeCapabilities(Struct, frozen=True):
    """A plugin's scope: `global` if all nodes see the same volumes."""

    Scope: str = ""


class VolumeCapabilitiesResponse(Struct, frozen=True):
    """The response to Capabilities."""

    Capabilities: VolumeCapabilities = field(default_factory=VolumeCapabilities)


def is_valid_name(name: str) -> bool:
    """Return whether a volume name is safe to send. Many plugins use it as a relative path."""
    return (
        len(name) <= _MAX_NAME_LENGTH
        and name.isprintable()
        and {"", ".", ".."}.isdisjoint(name.split("/"))
    )


def check_name(name: str) -> None:
    """Reject a name that `is_valid_name` does not accept. Errors: InvalidArgument."""
    if not is_valid_name(name):
        raise InvalidArgument(
            f"invalid volume name {name[:64]!r}: use at most {_MAX_NAME_LENGTH} printable "
            'characters, and no path element that is empty, "." or ".."'
        )
