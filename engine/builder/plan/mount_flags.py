"""Parse `RUN --mount=type=bind|cache|tmpfs|secret|ssh` flags, and apply their defaults.

Source:  the Dockerfile reference, "RUN --mount"; error messages are BuildKit's.
"""

from __future__ import annotations

import csv
import posixpath
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from engine.builder.dockerfile.errors import suggest
from engine.builder.plan.steps import Mount
from skep.api.errors import InvalidArgument
from skep.api.go_text import parse_bool, parse_size
from skep.api.mount_targets import clean_target

_MOUNT_TYPES = ("bind", "cache", "tmpfs", "secret", "ssh")
_SHARING_MODES = ("shared", "private", "locked")
_ALIASES = {
    "src": "source",
    "dst": "target",
    "destination": "target",
    "ro": "readonly",
    "rw": "readwrite",
}
_BOOLEAN_KEYS = frozenset({"readonly", "readwrite", "required"})
_KEYS = ["type", "from", "source", "target", "readonly", "readwrite", "id", "sharing", "required"]
_KEYS += ["mode", "uid", "gid", "size", "env", *_ALIASES]
_TYPES_BY_RESTRICTED_KEY = {
    "required": {"secret", "ssh"},
    "size": {"tmpfs"},
    "env": {"secret"},
}
_TYPES_WITH_OWNER = frozenset({"cache", "secret", "ssh"})
_DEFAULT_MODES = {"secret": 0o400, "ssh": 0o600}
_VARIABLE = re.compile(r"\$.")
_OCTAL, _DECIMAL = re.compile(r"[0-7]{1,6}"), re.compile(r"[0-9]{1,10}")


@dataclass(frozen=True, slots=True)
class MountFlag:
    """A mount whose source is not resolved yet.

    `from_` names a stage, image or named context. "" means the build context for a bind mount, and
    no source for other types.
    """

    mount: Mount
    from_: str = ""


def parse_mounts(
    texts: Sequence[str], directory: str = "/", expand_word: Callable[[str], str] = str
) -> tuple[MountFlag, ...]:
    """Parse the mounts of a RUN, resolving targets against its working directory.

    `expand_word` expands the variables in a value.
    Errors:  InvalidArgument.
    """
    mounts: list[MountFlag] = []
    ssh_count = 0
    for text in texts:
        values = _parse_fields(text, expand_word)
        if values["type"] == "ssh":
            values.setdefault("target", f"/run/buildkit/ssh_agent.{ssh_count}")
            ssh_count += 1
        mounts.append(_build_mount(values, directory))
    return tuple(mounts)


def _parse_fields(text: str, expand_word: Callable[[str], str]) -> dict[str, str]:
    """Return the values by canonical key; a boolean key without a value is "true"."""
    try:
        (fields,) = csv.reader([text], strict=True)
    except (csv.Error, ValueError) as error:
        raise InvalidArgument(f"failed to parse csv mounts: {error}") from None
    values = {"type": "bind"}
    for field in fields:
        key, equals, value = field.partition("=")
        name = _ALIASES.get(key.lower(), key.lower())
        if name not in _KEYS:
            hint = suggest(key.lower(), _KEYS)
            raise InvalidArgument(f"unexpected key '{key[:64]}' in '{field[:200]}'{hint}")
        if not equals and name not in _BOOLEAN_KEYS:
            raise InvalidArgument(f"invalid field '{field[:200]}' must be a key=value pair")
        if name == "from" and _VARIABLE.search(value):
            raise InvalidArgument(
                "'from' doesn't support variable expansion, define alias stage instead"
            )
        values.pop(name, None)  # keep the keys ordered by their last occurrence
        values[name] = expand_word(value) if equals else "true"
    kind = values["type"] = values["type"].lower()
    if kind not in _MOUNT_TYPES:
        raise InvalidArgument(f'unsupported mount type "{kind[:64]}"{suggest(kind, _MOUNT_TYPES)}')
    for name in values:
        if kind not in _TYPES_BY_RESTRICTED_KEY.get(name, _MOUNT_TYPES):
            raise InvalidArgument(f"unexpected key '{name}' for mount type '{kind}'")
    return values


def _build_mount(values: Mapping[str, str], directory: str) -> MountFlag:
    kind = values["type"]
    _check_keys(kind, values)
    source, target = values.get("source", ""), values.get("target", "")
    mount_id = values.get("id", "")
    variable = values.get("env", "")
    if kind == "secret":
        mount_id = mount_id or source or posixpath.basename(target) or variable
        target = target if target or variable else f"/run/secrets/{posixpath.basename(mount_id)}"
    elif kind == "ssh":
        mount_id = mount_id or "default"
    elif kind == "cache":
        mount_id = mount_id or posixpath.normpath(target)
    path = "" if variable and not target else clean_target(posixpath.join(directory, target))
    if path == "/":
        raise InvalidArgument('invalid mount target "/"')
    mount = Mount(
        kind=kind,
        target=path,
        source_path=clean_target(source) if kind in {"bind", "cache"} else "/",
        read_only=_is_read_only(kind, values),
        id=mount_id,
        sharing=_parse_sharing(values),
        is_required=_parse_bool(values, "required"),
        mode=_parse_number(values, "mode", _OCTAL, 8, _DEFAULT_MODES.get(kind, 0o755)),
        uid=_parse_number(values, "uid", _DECIMAL, 10, 0),
        gid=_parse_number(values, "gid", _DECIMAL, 10, 0),
        size_bytes=_parse_size(values),
        variable=variable,
    )
    return MountFlag(mount, "" if kind == "tmpfs" else values.get("from", ""))


def _check_keys(kind: str, values: Mapping[str, str]) -> None:
    """Reject conflicting keys, and keys that the mount type does not accept."""
    if kind not in _TYPES_WITH_OWNER:
        for name in ("mode", "uid", "gid"):
            if name in values:
                raise InvalidArgument(f'{name} not allowed for "{kind}" type mounts')
    if kind == "secret":
        if values.get("from"):
            raise InvalidArgument("secret mount should not have a from")
        if "sharing" in values:
            raise InvalidArgument("secret mount should not define sharing")
        if not any(values.get(name) for name in ("source", "target", "id", "env")):
            raise InvalidArgument("invalid secret mount. one of source, target required")
        if values.get("source") and values.get("id"):
            raise InvalidArgument("both source and id can't be set")
    if "sharing" in values and kind != "cache":
        raise InvalidArgument(f"invalid cache sharing set for {kind} mount")


def _is_read_only(kind: str, values: Mapping[str, str]) -> bool:
    """Apply the last `readonly` or `readwrite`; by default only cache and tmpfs are writable."""
    is_read_only = kind not in {"cache", "tmpfs"}
    for name in values:
        if name in {"readonly", "readwrite"}:
            is_read_only = _parse_bool(values, name) is (name == "readonly")
    return is_read_only


def _parse_sharing(values: Mapping[str, str]) -> str:
    sharing = values.get("sharing", "shared").lower()
    if sharing not in _SHARING_MODES:
        hint = suggest(sharing, _SHARING_MODES)
        raise InvalidArgument(f'unsupported sharing value "{sharing[:64]}"{hint}')
    return sharing


def _parse_bool(values: Mapping[str, str], name: str) -> bool:
    text = values.get(name, "false")
    value = parse_bool(text)
    if value is None:
        raise InvalidArgument(f"invalid value for {name}: {text[:64]}")
    return value


def _parse_number(
    values: Mapping[str, str], name: str, pattern: re.Pattern[str], base: int, default: int
) -> int:
    text = values.get(name)
    if text is None:
        return default
    if not pattern.fullmatch(text) or int(text, base) >= 1 << 32:
        raise InvalidArgument(f"invalid value {text[:64]} for {name}")
    return int(text, base)


def _parse_size(values: Mapping[str, str]) -> int:
    text = values.get("size", "0")
    value = parse_size(text)
    if value is None:
        raise InvalidArgument(f"invalid value for size: {text[:64]}")
    return value
