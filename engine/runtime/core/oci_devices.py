"""Build a container's device nodes and device cgroup rules for the OCI spec."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Any

from msgspec.structs import replace

from engine.runtime.core.kernel_features import Device
from skep.api.errors import InvalidArgument
from skep.api.types.containers import DeviceMapping

# Allow mknod of any device, and access to /dev/null, zero, full, random, urandom, tty, console,
# ptmx and pts/*. Each rule is (type, major, minor, access), where None matches any number.
_DEFAULT_RULES = (
    ("c", None, None, "m"),
    ("b", None, None, "m"),
    *(("c", 1, minor, "rwm") for minor in (3, 5, 7, 8, 9)),
    ("c", 5, 0, "rwm"),
    ("c", 5, 1, "rwm"),
    ("c", 5, 2, "rwm"),
    ("c", 136, None, "rwm"),
)
_RULE = re.compile(r"([acb]) ([0-9]{1,10}|\*):([0-9]{1,10}|\*) ([rwm]{1,3})")


def device_nodes(devices: Iterable[Device]) -> list[dict[str, Any]]:
    """Return the `linux.devices` entries of the OCI spec."""
    return [
        {
            "path": device.path,
            "type": device.kind,
            "major": device.major,
            "minor": device.minor,
            "fileMode": device.mode,
            "uid": device.uid,
            "gid": device.gid,
        }
        for device in devices
    ]


def map_devices(mapping: DeviceMapping, devices: Sequence[Device]) -> list[Device]:
    """Return the host devices of a `--device` mapping, with their paths in the container."""
    container_path = mapping.PathInContainer or mapping.PathOnHost
    return [
        replace(device, path=container_path + device.path.removeprefix(mapping.PathOnHost))
        for device in devices
    ]


def device_rules(
    mapped: Iterable[tuple[DeviceMapping, Sequence[Device]]], extra: Sequence[str] | None
) -> list[dict[str, Any]]:
    """Return the default and requested device cgroup rules for an unprivileged container."""
    rules = [{"allow": False, "access": "rwm"}]
    rules += [_build_allow_rule(*rule) for rule in _DEFAULT_RULES]
    for mapping, devices in mapped:
        access = mapping.CgroupPermissions or "rwm"
        rules += [
            _build_allow_rule(device.kind, device.major, device.minor, access) for device in devices
        ]
    rules += [_parse_rule(text) for text in extra or []]
    return rules


def check_device_requests(mappings: Iterable[DeviceMapping], rules: Iterable[str]) -> None:
    """Raise InvalidArgument for a malformed rule or malformed permissions."""
    for mapping in mappings:
        if set(mapping.CgroupPermissions) - set("rwm"):
            raise InvalidArgument(f"invalid device mode: {mapping.CgroupPermissions}")
    for text in rules:
        _parse_rule(text)


def _parse_rule(text: str) -> dict[str, Any]:
    match = _RULE.fullmatch(text)
    if match is None:
        raise InvalidArgument(f"invalid device cgroup rule format: '{text}'")
    kind, major, minor, access = match.groups()
    return _build_allow_rule(kind, _parse_number(major), _parse_number(minor), access)


def _parse_number(text: str) -> int | None:
    return None if text == "*" else int(text)


def _build_allow_rule(
    kind: str, major: int | None, minor: int | None, access: str
) -> dict[str, Any]:
    rule: dict[str, Any] = {"allow": True, "type": kind, "access": access}
    if major is not None:
        rule["major"] = major
    if minor is not None:
        rule["minor"] = minor
    return rule
