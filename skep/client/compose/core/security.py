"""Read a service's security options and capabilities, and convert them to container spec fields."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Final

from skep.api.go_text import parse_bool
from skep.api.types.container_spec import (
    AppArmorOptions,
    Privileges,
    SeccompOptions,
    SELinuxContext,
)
from skep.client.compose.core.report import InvalidValue
from skep.client.compose.core.values import Section, Value

_OPTION: Final = re.compile(r"(label[:=][a-z]+|[a-z-]+)(?:[:=](.*))?")
_BOOLEAN_OPTIONS: Final = ("no-new-privileges", "writable-cgroups")
_SELINUX_FIELDS: Final = ("user", "role", "type", "level")


def read_security_option(value: Value) -> Section:
    """Read an item of `security_opt`. The path of a seccomp profile is stored under `file`."""
    match = _OPTION.fullmatch(value.as_text())
    name, text = (match[1].replace("=", ":"), match[2] or "") if match else ("", "")
    if name in _BOOLEAN_OPTIONS and (flag := parse_bool(text or "true")) is not None:
        return Section(value.location, name=name, value=flag)
    if (name in ("seccomp", "systempaths") and text == "unconfined") or (
        name == "apparmor" and text
    ):
        return Section(value.location, name=name, value=text)
    if name == "seccomp" and text:
        return Section(value.location, name=name, file=value.scope.resolve_path(text))
    if name.startswith("label:") and name.removeprefix("label:") in ("disable", *_SELINUX_FIELDS):
        return Section(value.location, name=name, value=text)
    raise InvalidValue(
        "a service has only the options no-new-privileges, seccomp, label, apparmor, "
        "systempaths=unconfined and writable-cgroups"
    )


def list_label_only_security_options(options: Iterable[Section]) -> list[str]:
    """Return the security options that go into a label because the spec has no field for them."""
    by_name = {option["name"]: option.get("value") for option in options}
    entries = ["writable-cgroups"] if by_name.get("writable-cgroups") else []
    if "systempaths" in by_name:
        entries.append("systempaths=unconfined")
    if by_name.get("apparmor", "unconfined") != "unconfined":
        entries.append(f"apparmor={by_name['apparmor']}")
    return entries


def convert_privileges(options: Iterable[Section], contents: Mapping[str, bytes]) -> Privileges:
    """Return the privileges for `security_opt`. `contents` holds seccomp profiles by path."""
    by_name = {option["name"]: option for option in options}
    is_unconfined = "apparmor" in by_name and by_name["apparmor"]["value"] == "unconfined"
    seccomp = selinux = None
    if option := by_name.get("seccomp"):
        profile = contents.get(option.get("file", ""), b"")
        seccomp = SeccompOptions(Mode=option.get("value", "custom"), Profile=profile)
    if any(name.startswith("label:") for name in by_name):
        fields = {
            field.title(): by_name[f"label:{field}"]["value"]
            for field in _SELINUX_FIELDS
            if f"label:{field}" in by_name
        }
        selinux = SELinuxContext(Disable="label:disable" in by_name, **fields)
    return Privileges(
        SELinuxContext=selinux,
        Seccomp=seccomp,
        AppArmor=AppArmorOptions(Mode="disabled") if is_unconfined else None,
        NoNewPrivileges="no-new-privileges" in by_name and by_name["no-new-privileges"]["value"],
    )


def convert_capabilities(service: Section) -> tuple[list[str], list[str]]:
    """Return the capabilities to add and to drop.

    `cap_add` takes precedence over `cap_drop`, and `ALL` replaces the other names in its list.
    """
    added = _normalize_capabilities(service.get("cap_add", ()))
    return sorted(added), sorted(_normalize_capabilities(service.get("cap_drop", ())) - added)


def _normalize_capabilities(names: Iterable[str]) -> set[str]:
    upper = {name.strip().upper() for name in names} - {"RESET"}
    return {"ALL"} if "ALL" in upper else {"CAP_" + name.removeprefix("CAP_") for name in upper}
