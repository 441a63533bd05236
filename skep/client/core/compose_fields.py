"""Translate the changed fields of a service into the keys and values of a compose file."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import groupby
from typing import Final

from skep.api.types.deploys.stacks import FieldChange

_CONTAINER: Final = "TaskTemplate.ContainerSpec."
_KEYS: Final = {
    "Labels": "deploy.labels",
    "Mode.Replicated.Replicas": "deploy.replicas",
    "Mode.ReplicatedJob": "deploy",
    "UpdateConfig": "deploy.update_config",
    "RollbackConfig": "deploy.rollback_config",
    "EndpointSpec.Mode": "deploy.endpoint_mode",
    "EndpointSpec.Ports": "ports",
    "TaskTemplate.Networks": "networks",
    "TaskTemplate.LogDriver.Name": "logging.driver",
    "TaskTemplate.LogDriver": "logging",
    "TaskTemplate.Placement.MaxReplicas": "deploy.placement.max_replicas_per_node",
    "TaskTemplate.Placement.Platforms": "platform",
    "TaskTemplate.ContainerSpec": "",
    "TaskTemplate": "deploy",
    **{
        _CONTAINER + field: key
        for field, key in {
            "Args": "command",
            "CapabilityAdd": "cap_add",
            "CapabilityDrop": "cap_drop",
            "Command": "entrypoint",
            "Dir": "working_dir",
            "DNSConfig.Nameservers": "dns",
            "DNSConfig.Options": "dns_opt",
            "DNSConfig.Search": "dns_search",
            "Env": "environment",
            "Groups": "group_add",
            "Hosts": "extra_hosts",
            "Mounts": "volumes",
            "OpenStdin": "stdin_open",
            "Privileges": "security_opt",
        }.items()
    },
}
"""Compose's key for the start of a path. The longest match counts."""
_PREFIXES: Final = sorted(_KEYS, key=len, reverse=True)
_WORDS: Final = {
    "BindOptions": "bind",
    "File.Name": "target",
    "File": "",
    "ImageOptions": "image",
    "MemoryBytes": "memory",
    "NanoCPUs": "cpus",
    "NoCopy": "nocopy",
    "PublishedPort": "published",
    "PublishMode": "mode",
    "SizeBytes": "size",
    "TargetPort": "target",
    "TmpfsOptions": "tmpfs",
    "VolumeOptions": "volume",
}
"""The other fields whose key is not their name in lower case."""
_WORD: Final = re.compile(rf"\b({'|'.join(map(re.escape, _WORDS))}|[A-Z]\w*)\b(?![^[]*\])")
_WORD_BOUNDARY: Final = re.compile(r"(?<=[a-z])(?=[A-Z])")
_MAPPING: Final = re.compile(r"(?:^|\.)(?:Env|Labels|Sysctls|Options|DriverOpts)\.")
"""A field after which a path has the user's own key."""
_ITEM: Final = re.compile(r"(.*?\.(\w+))\[([^]]*)\]\.(.*)")
_DURATION: Final = re.compile(r"\.(Delay|Monitor|Window|\w*Interval|Timeout|St\w+Period)$")
_MODES: Final = {
    "Replicated": "replicated",
    "Global": "global",
    "ReplicatedJob": "replicated-job",
    "GlobalJob": "global-job",
}

_Item = Mapping[str, str]


def _describe_file(item: _Item) -> str:
    return item.get("SecretName") or item.get("ConfigName", "")


def _describe_mount(item: _Item) -> str:
    source = item.get("Source") or item.get("Type", "")
    mode = ":ro" if item.get("ReadOnly") == "true" else ""
    return f"{source}:{item['Target']}{mode}" if "Target" in item else ""


def _describe_port(item: _Item) -> str:
    published = f"{item['PublishedPort']}:" if "PublishedPort" in item else ""
    protocol = f"/{item['Protocol']}" if item.get("Protocol", "tcp") != "tcp" else ""
    mode = " (host)" if item.get("PublishMode") == "host" else ""
    return f"{published}{item['TargetPort']}{protocol}{mode}" if "TargetPort" in item else ""


_SHORT_SYNTAX: Final[Mapping[str, Callable[[_Item], str]]] = {
    "Secrets": _describe_file,
    "Configs": _describe_file,
    "Mounts": _describe_mount,
    "Ports": _describe_port,
    "Networks": lambda item: item.get("Target", ""),
    "Platforms": lambda item: (
        "/".join(item.get(key, "") for key in ("OS", "Architecture")) if "OS" in item else ""
    ),
}
"""For each list, a function that writes a whole item. It returns "" for a part of an item."""


def translate_fields(fields: Sequence[FieldChange]) -> Iterator[FieldChange]:
    """Yield the changes with Compose's keys. An item that a list gains or loses is one change."""
    modes = [field for field in fields if field.Path.startswith("Mode.")]
    if mode := _find_new_mode(modes):
        yield mode
    for _, group in groupby(fields, key=_get_item_path):
        parts = [*group]
        if item := _join_item(parts):
            yield item
            continue
        for field in parts:
            if not (mode and field in modes):
                old, new = (_translate_value(field.Path, text) for text in (field.Old, field.New))
                yield FieldChange(_translate_path(field.Path), old, new)


def _find_new_mode(fields: Sequence[FieldChange]) -> FieldChange | None:
    old = next((f.Path.split(".")[1] for f in fields if f.New is None), "")
    new = next((f.Path.split(".")[1] for f in fields if f.Old is None), "")
    if old != new and {old, new} <= _MODES.keys():
        return FieldChange("deploy.mode", _MODES[old], _MODES[new])
    return None


def _get_item_path(field: FieldChange) -> tuple[str, ...]:
    match = _ITEM.fullmatch(field.Path)
    return (match[1], match[3]) if match else (field.Path,)


def _join_item(parts: Sequence[FieldChange]) -> FieldChange | None:
    """Return one change for the fields of an item that is new or gone; otherwise None."""
    matches = [match for part in parts if (match := _ITEM.fullmatch(part.Path))]
    if not matches or (describe := _SHORT_SYNTAX.get(matches[0][2])) is None:
        return None
    pairs = [*zip(matches, parts, strict=True)]
    old = {match[4]: part.Old for match, part in pairs if part.Old is not None}
    new = {match[4]: part.New for match, part in pairs if part.New is not None}
    if (old and new) or not (text := describe(old or new)):
        return None
    return FieldChange(_translate_path(matches[0][1]), text if old else None, text if new else None)


def _translate_path(path: str) -> str:
    if path.startswith("Labels.skep."):
        return path.replace("Labels.skep", "x-skep", 1)
    mapping = _MAPPING.search(path)
    fields, own_key = (path[: mapping.end()], path[mapping.end() :]) if mapping else (path, "")
    for prefix in _PREFIXES:
        if re.match(rf"{re.escape(prefix)}\b", fields):
            fields = (_KEYS[prefix] + fields[len(prefix) :]).removeprefix(".")
            break
    fields = _WORD.sub(lambda m: _WORDS.get(m[0], _WORD_BOUNDARY.sub("_", m[0]).lower()), fields)
    return fields.replace("..", ".") + own_key


def _translate_value(path: str, text: str | None) -> str | None:
    if text is None or _MAPPING.search(path):
        return text
    if text.isdecimal():
        return _translate_number(path, int(text))
    if path.endswith((".Args", ".Command", ".Test")) and text.startswith('["'):
        try:
            words = json.loads(text)
        except ValueError:  # a hidden value has broken the list
            return text
        if path.endswith(".Test") and words[0] == "CMD-SHELL":
            return " ".join(words[1:])
        return shlex.join(words[path.endswith(".Test") and words[0] == "CMD" :])
    return text


def _translate_number(path: str, number: int) -> str:
    if _DURATION.search(path):
        return f"{number / 1e9:g}s"
    if path.endswith(".NanoCPUs"):
        return f"{number / 1e9:g}"
    if path.endswith(".Mode"):
        return f"{number:04o}"
    for unit, size in (("G", 1 << 30), ("M", 1 << 20)) if path.endswith("Bytes") else ():
        if number and not number % size:
            return f"{number // size}{unit}"
    return str(number)
