"""The labels `skep.host.…`, which give a service's tasks privileges on their node.

A node reports the privileges that it allows in its plugin list, which managers of all releases
store. Each privilege has the name of its entitlement.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Final

from msgspec import Struct

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.values import LabelSyntax, label_error, parse_boolean, parse_label, unquote
from skep.api.types.nodes import NodeDescription, PluginDescription
from skep.api.types.services import ServiceSpec

PREFIX: Final = "skep.host."
PRIVILEGED: Final = "skep.host.privileged"
DEVICES: Final = "skep.host.devices"
DEVICE_RULES: Final = "skep.host.device-cgroup-rules"
GPUS: Final = "skep.host.gpus"
NAMESPACES: Final = "skep.host.namespaces"
SECURITY_OPTIONS: Final = "skep.host.security-opt"

PLUGIN_TYPE: Final = "Privilege"
RESERVED: Final = "reserved"
"""An entry of `DEVICES`: the devices that the task's reserved generic resources name."""

_MAX_LENGTH: Final = 4096
_CDI_NAME: Final = r"[A-Za-z][\w.-]*/[A-Za-z][\w.-]*=[\w.:-]+"
_PATH: Final = r"/[!-+\--9;-~]*"  # printable ASCII without commas and colons
DEVICE: Final = re.compile(rf"{_CDI_NAME}|{_PATH}(?::{_PATH})?(?::[rwm]{{1,3}})?", re.ASCII)
"""A device as `docker run --device` takes it."""

# A comma before a category belongs to an SELinux level, as in s0:c100,c200.
_SEPARATOR: Final = re.compile(r",(?!c[0-9])|\n")
_LISTS: Final = {
    DEVICES: LabelSyntax(
        re.compile(f"{RESERVED}|{DEVICE.pattern}", re.ASCII),
        f"write /dev/NAME[:/dev/TARGET][:rwm], VENDOR/CLASS=NAME or {RESERVED}",
    ),
    DEVICE_RULES: LabelSyntax(
        re.compile(r"[acb] (?:[0-9]{1,10}|\*):(?:[0-9]{1,10}|\*) [rwm]{1,3}"),
        "write TYPE MAJOR:MINOR ACCESS, as in c 188:* rw",
    ),
    NAMESPACES: LabelSyntax(
        re.compile("pid|ipc|uts|userns|cgroup"),
        "write pid, ipc, uts, userns or cgroup; for the node's network, use the network host",
    ),
    SECURITY_OPTIONS: LabelSyntax(
        re.compile(
            r"(?:seccomp|systempaths)=unconfined|apparmor=[\w./-]+"
            r"|label=(?:disable|(?:user|role|type|level):[\w.:,-]+)"
            r"|(?:no-new-privileges|writable-cgroups)(?:=true|=false)?",
            re.ASCII,
        ),
        "write seccomp=unconfined, systempaths=unconfined, apparmor=PROFILE, label=OPTION, "
        "writable-cgroups or no-new-privileges",
    ),
}
_GPUS: Final = LabelSyntax(
    re.compile(r"all|[1-9][0-9]{0,3}|device=[\w.:-]{1,128}(?:,[\w.:-]{1,128}){0,63}", re.ASCII),
    "write all, a number, or device=ID,ID",
)
_HARMLESS_OPTIONS: Final = frozenset(
    {"no-new-privileges", "no-new-privileges=true", "writable-cgroups=false"}
)


class Privilege(StrEnum):
    """A group of labels that a node allows as a whole."""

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
        """The privilege of each label that needs one."""
        needs = (
            (PRIVILEGED, Privilege.PRIVILEGED, self.is_privileged),
            (DEVICES, Privilege.DEVICES, self.devices),
            (DEVICE_RULES, Privilege.DEVICES, self.device_rules),
            (GPUS, Privilege.DEVICES, self.gpus),
            (NAMESPACES, Privilege.HOST_NAMESPACES, self.namespaces),
            (
                SECURITY_OPTIONS,
                Privilege.SECURITY_OPTIONS,
                not _HARMLESS_OPTIONS.issuperset(self.security_options),
            ),
        )
        return {label: privilege for label, privilege, is_used in needs if is_used}


def parse_host_access(labels: Mapping[str, str]) -> HostAccess | None:
    """Parse a service's labels; return None if none has the prefix. Errors: InvalidSpec."""
    if not any(key.startswith(PREFIX) for key in labels):
        return None
    is_privileged = parse_boolean(unquote(labels.get(PRIVILEGED, "")) or "false")
    if is_privileged is None:
        raise label_error(PRIVILEGED, "write true or false")
    return HostAccess(
        is_privileged=is_privileged,
        devices=_parse_list(labels, DEVICES),
        device_rules=_parse_list(labels, DEVICE_RULES),
        gpus=parse_label(labels, GPUS, _GPUS),
        namespaces=_parse_list(labels, NAMESPACES),
        security_options=_parse_list(labels, SECURITY_OPTIONS),
    )


def list_privileges(labels: Mapping[str, str]) -> tuple[Privilege, ...]:
    """Return the privileges that a task's node must allow, in order.

    Invalid labels, which an older release may have stored, need none: nodes reject such tasks.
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
    """Reject invalid labels, and labels that the task template defeats. Errors: InvalidSpec."""
    access = parse_host_access(spec.Labels)
    if access is None:
        return
    container, resources = spec.TaskTemplate.ContainerSpec, spec.TaskTemplate.Resources
    reservations = resources.Reservations if resources else None
    if RESERVED in access.devices and not (reservations and reservations.GenericResources):
        raise label_error(
            DEVICES, f"{RESERVED} needs a reservation: add --generic-resource KIND=COUNT"
        )
    if "uts" in access.namespaces and container is not None and container.Hostname:
        raise label_error(NAMESPACES, "with uts, tasks have their node's name: remove the hostname")


def _parse_list(labels: Mapping[str, str], label: str) -> tuple[str, ...]:
    text, syntax = unquote(labels.get(label, "")), _LISTS[label]
    if len(text) > _MAX_LENGTH:
        raise label_error(label, f"the value is longer than {_MAX_LENGTH} characters")
    entries = tuple(dict.fromkeys(filter(None, map(str.strip, _SEPARATOR.split(text)))))
    for entry in entries:
        if not syntax.pattern.fullmatch(entry):
            raise label_error(label, f"{entry[:100]!r} is invalid: {syntax.hint}")
    return entries
