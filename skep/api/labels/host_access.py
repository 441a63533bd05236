"""The labels `skep.host.…`, which give a service's tasks privileges on their node.

A node advertises the privileges that it allows as entries in its plugin list, because managers of
all releases store that list. Each privilege is named after the entitlement required to use it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Final

from msgspec import Struct

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.privileges import (
    HOST_DEVICE_RULES,
    HOST_DEVICES,
    HOST_GPUS,
    HOST_NAMESPACES,
    HOST_PRIVILEGED,
    HOST_SECURITY_OPTIONS,
    PRIVILEGES,
    RESERVED_DEVICES,
)
from skep.api.types.nodes import NodeDescription, PluginDescription
from skep.api.types.services import ServiceSpec

PLUGIN_TYPE: Final = "Privilege"


_HARMLESS_OPTIONS: Final = frozenset(
    {"no-new-privileges", "no-new-privileges=true", "writable-cgroups=false"}
)


class Privilege(StrEnum):
    """A kind of host access that a node may allow. Each kind covers one or more labels."""

    PRIVILEGED = "privileged"
    DEVICES = "devices"
    HOST_NAMESPACES = "host-namespaces"
    SECURITY_OPTIONS = "security-options"


class HostAccess(Struct, frozen=True, kw_only=True):
    """The parsed labels."""

    is_privileged: bool = False
    devices: tuple[str, ...] = ()
    device_rules: tuple[str, ...] = ()
    gpus: str = ""
    namespaces: tuple[str, ...] = ()
    security_options: tuple[str, ...] = ()

    @property
    def privileges(self) -> dict[str, Privilege]:
        """The privilege that each label in use requires, by label name."""
        rows = (
            (HOST_PRIVILEGED, Privilege.PRIVILEGED, self.is_privileged),
            (HOST_DEVICES, Privilege.DEVICES, self.devices),
            (HOST_DEVICE_RULES, Privilege.DEVICES, self.device_rules),
            (HOST_GPUS, Privilege.DEVICES, self.gpus),
            (HOST_NAMESPACES, Privilege.HOST_NAMESPACES, self.namespaces),
            (
                HOST_SECURITY_OPTIONS,
                Privilege.SECURITY_OPTIONS,
                not _HARMLESS_OPTIONS.issuperset(self.security_options),
            ),
        )
        return {label.name: privilege for label, privilege, is_used in rows if is_used}


def parse_host_access(labels: Mapping[str, str]) -> HostAccess | None:
    """Parse a service's `skep.host.*` labels; None if there are none. Errors: InvalidSpec."""
    if not any(key.startswith(PRIVILEGES.prefix) for key in labels):
        return None
    return HostAccess(
        is_privileged=HOST_PRIVILEGED.parse(labels),
        devices=HOST_DEVICES.parse(labels),
        device_rules=HOST_DEVICE_RULES.parse(labels),
        gpus=HOST_GPUS.parse(labels),
        namespaces=HOST_NAMESPACES.parse(labels),
        security_options=HOST_SECURITY_OPTIONS.parse(labels),
    )


def list_privileges(labels: Mapping[str, str]) -> tuple[Privilege, ...]:
    """Return the privileges that a task's node must allow, in order.

    Returns () for invalid labels, which an older release may have stored: nodes reject such tasks.
    """
    try:
        access = parse_host_access(labels)
    except InvalidSpec:
        return ()
    return () if access is None else tuple(dict.fromkeys(access.privileges.values()))


def is_allowed_by(node: NodeDescription, privileges: Iterable[str]) -> bool:
    """Return whether a node reports that it allows all of these privileges."""
    return all(PluginDescription(PLUGIN_TYPE, name) in node.Engine.Plugins for name in privileges)


def check_host_labels(spec: ServiceSpec) -> None:
    """Reject invalid labels, and conflicts with the task template. Errors: InvalidSpec."""
    access = parse_host_access(spec.Labels)
    if access is None:
        return
    container, resources = spec.TaskTemplate.ContainerSpec, spec.TaskTemplate.Resources
    reservations = resources.Reservations if resources else None
    if RESERVED_DEVICES in access.devices and not (reservations and reservations.GenericResources):
        raise HOST_DEVICES.error(
            f"{RESERVED_DEVICES} needs a reservation: add --generic-resource KIND=COUNT"
        )
    if "uts" in access.namespaces and container is not None and container.Hostname:
        raise HOST_NAMESPACES.error("with uts, tasks have their node's name: remove the hostname")
