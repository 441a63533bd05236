"""Schema of a compose file's top level, networks, volumes, secrets and configs."""

from __future__ import annotations

from typing import Final

from skep.client.compose.core import readers as r
from skep.client.compose.core.env_secrets import read_secret_command
from skep.client.compose.core.label_blocks import label_block_of
from skep.client.compose.core.service_schema import LABELS, read_service
from skep.client.compose.core.support import compose_only, forces_compose, ignored, refused
from skep.client.compose.core.values import Value

OBJECT_KINDS: Final = ("services", "networks", "volumes", "secrets", "configs")
ENVIRONMENTS_KEY: Final = "environments"


def _read_project_block(value: Value) -> bool:
    """Return whether the top-level `x-skep` declares environments, which are read earlier."""
    entries, report = dict(value.iterate_entries()) if value.is_mapping else {}, value.report
    if has_environments := entries.pop(ENVIRONMENTS_KEY, None) is not None:
        report.require_compose()
    for key, entry in entries.items():
        if hint := report.suggest(key, [ENVIRONMENTS_KEY]):
            report.warn(entry.location, f"ignored: unknown key{hint}")
    if (entries or not has_environments) and not value.node.has_anchor:
        ignored_value = next(iter(entries.values())) if has_environments else value
        report.warn(ignored_value.location, r.MISPLACED_BLOCK)
    return has_environments


def _read_version(value: Value) -> str:
    version = value.as_text()
    if version.partition(".")[0] != "3":
        value.report.require_compose()
    return version


def _read_external(value: Value) -> bool | str:
    """Read a boolean, or the old form `external: {name: NAME}`, for which it returns the name."""
    if not value.is_mapping:
        return r.read_bool(value)
    name: str = r.section_of({"name": r.read_text})(value).get("name", "")
    return name or True


def _read_network_driver(value: Value) -> str:
    driver = value.as_text()
    if driver != "bridge":
        return driver
    if not value.report.has_new_defaults:
        value.report.warn(value.location, "a bridge cannot connect nodes, so the driver is overlay")
    return "overlay"


def _read_variable(value: Value) -> tuple[str, str | None]:
    """Read the name of a variable, and return it with its value."""
    name = value.as_text()
    return name, value.scope.variables.get(name)


def _objects_of(kind: str, keys: dict[str, r.Reader]) -> r.Reader:
    """Return a reader for a top-level section whose objects accept `keys` and the common keys."""
    common = {"name": r.read_text, "external": _read_external, "labels": LABELS}
    return r.dictionary_of(r.section_of({**common, r.LABEL_BLOCK: label_block_of(kind), **keys}))


_DRIVER: Final = {"driver": r.read_text, "driver_opts": LABELS}
_SECRET_OR_CONFIG: Final = {
    "file": r.read_path,
    "environment": compose_only(_read_variable),
    "template_driver": r.read_text,
}
_ADDRESS_POOL: Final = {
    "subnet": r.read_text,
    "ip_range": compose_only(r.read_text),
    "gateway": compose_only(r.read_text),
    "aux_addresses": compose_only(refused("keep addresses free with ip_range")),
}
_IPAM: Final = {
    "driver": r.read_text,
    "config": r.list_of(r.section_of(_ADDRESS_POOL, required=["subnet"])),
    "options": compose_only(LABELS),
}
_NETWORK: Final = {
    **_DRIVER,
    "driver": _read_network_driver,
    "ipam": r.section_of(_IPAM),
    "internal": r.read_bool,
    "attachable": r.read_bool,
    "enable_ipv4": compose_only(refused("a swarm's networks always have IPv4", "true")),
    "enable_ipv6": compose_only(r.read_bool),
}
_INCLUDE: Final = r.short_or_long(
    r.shorthand_for("path", r.one_or_list_of(r.read_path)),
    r.section_of(
        {
            "path": r.one_or_list_of(r.read_path),
            "env_file": r.one_or_list_of(r.read_path),
            "project_directory": r.read_path,
        },
        required=["path"],
    ),
)

read_document: Final = r.section_of(
    {
        "version": _read_version,
        "name": forces_compose(r.read_text),
        r.LABEL_BLOCK: _read_project_block,
        "include": forces_compose(r.list_of(_INCLUDE)),
        "services": r.dictionary_of(read_service),
        "networks": _objects_of("networks", _NETWORK),
        "volumes": _objects_of("volumes", _DRIVER),
        "secrets": _objects_of(
            "secrets",
            _SECRET_OR_CONFIG | _DRIVER | {"command": read_secret_command, "sealed": r.read_path},
        ),
        "configs": _objects_of(
            "configs", _SECRET_OR_CONFIG | {"content": compose_only(r.read_text)}
        ),
        "models": compose_only(ignored("Skep runs no models")),
    }
)
