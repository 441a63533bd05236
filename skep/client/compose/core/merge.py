"""Merge compose files, following the rules of either Compose or `docker stack deploy`."""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Hashable
from typing import Any, Final

from skep.client.compose.core.ports import identify_port
from skep.client.compose.core.report import Report
from skep.client.compose.core.schema import OBJECT_KINDS
from skep.client.compose.core.values import Dictionary, Section

_REPLACED_LISTS: Final = ("command", "entrypoint", "test")
# For each list, a function that returns an item's identity: the key by which it is merged. An
# item replaces the earlier item that has the same identity.
_IDENTITIES: Final[dict[str, Callable[[Section], Hashable]]] = {
    "ports": lambda port: (*identify_port(port), port.get("host_ip", "")),
    "volumes": lambda mount: mount["target"],
    "tmpfs": lambda mount: mount["target"],
    "secrets": lambda secret: posixpath.join("/run/secrets", _get_target(secret)),
    "configs": lambda config: posixpath.join("/", _get_target(config)),
    "security_opt": lambda option: option["name"],
    "config": lambda pool: pool["subnet"],
}
# For each list, the field by which Docker deduplicates and sorts its items.
_DOCKER_IDENTITIES: Final = {
    "ports": "published", "volumes": "target", "secrets": "source", "configs": "source",
}  # fmt: skip
_UNSEALED_SOURCES: Final = ("file", "environment", "command", "driver", "driver_opts", "external")
_ZERO_OVERRIDES_IN_DOCKER: Final = ("replicas", "parallelism", "retries", "max_attempts")


def merge_as_compose(base: Section, override: Section) -> Section:
    """Merge mappings by key and lists by identity; other values replace the earlier ones."""
    merged = base.copy()
    merged.replaced |= override.replaced
    for key in (*override.replaced, *_list_replaced_sources(override)):
        merged.pop(key, None)
    for key, value in override.items():
        field_name = "" if isinstance(base, Dictionary) else key
        merged.put(key, _merge_values(field_name, merged.get(key), value), override.locate(key))
        if isinstance(value, list) and isinstance(base.get(key), list):
            for source in (base, override):
                texts = (item for item in source[key] if isinstance(item, str))
                merged.item_locations.update({(key, t): source.locate_item(key, t) for t in texts})
    return merged


def _list_replaced_sources(override: Section) -> tuple[str, ...]:
    """Return the keys of a secret that give way: `sealed` replaces another source, and vice versa.

    So the first file can keep a plain `file` for `docker compose`, which does not know `sealed`.
    """
    if isinstance(override, Dictionary):
        return ()
    if "sealed" in override:
        return _UNSEALED_SOURCES
    return ("sealed",) if any(map(override.get, _UNSEALED_SOURCES)) else ()


def _merge_values(key: str, old: Any, new: Any) -> Any:
    if isinstance(old, Section) and isinstance(new, Section):
        return new if key == "logging" and _changes_driver(old, new) else merge_as_compose(old, new)
    if isinstance(old, list) and isinstance(new, list) and key not in _REPLACED_LISTS:
        identify = _identify_device if key == "devices" else _IDENTITIES.get(key, repr)
        return list({identify(item): item for item in old + new}.values())
    return new


def _identify_device(device: object) -> str:
    """Return a device's path in the container. A reservation, which has the same key, has none."""
    if not isinstance(device, str):
        return repr(device)
    return next((part for part in reversed(device.split(":")) if part.startswith("/")), device)


def remove_duplicates(service: Section) -> Section:
    """Deduplicate mounts, secrets, configs and ports. The last entry wins, as in Compose."""
    unique = service.copy()
    for key in service.keys() & {"volumes", "tmpfs", "secrets", "configs", "ports"}:
        unique[key] = _merge_values(key, [], service[key])
    return unique


def _get_target(reference: Section) -> str:
    target: str = reference.get("target") or reference["source"]
    return target


def _changes_driver(old: Section, new: Section) -> bool:
    return bool(old.get("driver") and new.get("driver")) and old["driver"] != new["driver"]


def merge_as_docker(base: Section, override: Section, report: Report) -> Section:
    """Merge two documents as `docker stack deploy` does, and warn about any values lost."""
    merged = merge_as_compose(base, override)
    for kind in OBJECT_KINDS:
        for name in base.get(kind, {}).keys() & override.get(kind, {}).keys():
            old, new, compose_result = base[kind][name], override[kind][name], merged[kind][name]
            merged[kind][name] = _merge_docker_service(old, new) if kind == "services" else new
            _warn_about_differences(merged[kind][name], compose_result, report)
    return merged


def _merge_docker_service(base: Section, override: Section) -> Section:
    merged = _merge_docker_sections(base, override)
    for key, field in _DOCKER_IDENTITIES.items():
        if base.get(key):  # Docker deduplicates even if the later file lacks the key
            items = {item[field]: item for item in merged[key]}
            merged[key] = [items[identity] for identity in sorted(items)]
    for name, new in override.get("networks", {}).items():
        if old := base.get("networks", {}).get(name):
            attachment = merged["networks"][name] = old.copy()
            attachment["aliases"] = (new or old).get("aliases", [])  # null keeps old aliases
    if "logging" in base and "logging" in override:
        if _changes_driver(base["logging"], override["logging"]):
            merged["logging"] = override["logging"]
        elif "options" not in base["logging"]:
            merged["logging"].pop("options", None)
    return merged


def _merge_docker_sections(base: Section, override: Section) -> Section:
    """Merge as Docker does: concatenate lists, and ignore overrides that are false, 0 or empty."""
    merged = base.copy()
    for key, new in override.items():
        old, value = base.get(key), new
        if key == "environment" and old:
            value = merge_as_compose(old, new)
            value.update({name: old[name] for name in new if not new[name] and old.get(name)})
        elif isinstance(old, Dictionary):
            value = merge_as_compose(old, new)
        elif isinstance(old, Section):
            value = _merge_docker_sections(old, new)
        elif isinstance(old, list) and key not in ("command", "entrypoint"):
            value = old + new
        elif key in base and not new and key not in _ZERO_OVERRIDES_IN_DOCKER:
            value = old
        merged.put(key, value, override.locate(key))
    return merged


def _warn_about_differences(
    docker_result: Section, compose_result: Section, report: Report
) -> None:
    for key, expected in compose_result.items():
        actual = docker_result.get(key)
        if isinstance(actual, Section):
            _warn_about_differences(actual, expected, report)
        elif _to_unordered(actual) != _to_unordered(expected):
            if key == "test" and isinstance(actual, list):
                text = "the test is appended to that of the earlier file"
            elif key == "ports" and isinstance(actual, list):
                text = "the merge of the files keeps one entry for each published port"
            else:
                text = "this value is lost in the merge of the files"
            report.warn_of_dialect(compose_result.locate(key), text)


def _to_unordered(value: Any) -> Any:
    return set(map(repr, value)) or None if isinstance(value, list) else value
