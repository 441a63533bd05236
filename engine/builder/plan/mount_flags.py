"""Texts of `RUN --mount=` as mounts: keys, defaults and what does not go together.

Source:  the Dockerfile reference, "RUN --mount"; error messages are BuildKit's.
"""

from __future__ import annotations

import csv
import posixpath
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from api.errors import InvalidArgument
from api.go_text import read_bool, read_size
from engine.builder.dockerfile.suggest import suggest
from engine.builder.plan.steps import Mount

_KINDS = ("bind", "cache", "tmpfs", "secret", "ssh")
_SHARING = ("shared", "private", "locked")
_OTHER_NAMES = {
    "src": "source",
    "dst": "target",
    "destination": "target",
    "ro": "readonly",
    "rw": "readwrite",
}
_SWITCHES = frozenset({"readonly", "readwrite", "required"})
_KEYS = ["type", "from", "source", "target", "readonly", "readwrite", "id", "sharing", "required"]
_KEYS += ["mode", "uid", "gid", "size", "env", *_OTHER_NAMES]
_ONLY_FOR = {
    "required": {"secret", "ssh"},
    "size": {"tmpfs"},
    "env": {"secret"},
}
_WITH_OWNER = frozenset({"cache", "secret", "ssh"})
_MODES = {"secret": 0o400, "ssh": 0o600}
_VARIABLE = re.compile(r"\$.")
_OCTAL, _DECIMAL = re.compile(r"[0-7]{1,6}"), re.compile(r"[0-9]{1,10}")


@dataclass(frozen=True, slots=True)
class MountFlag:
    """A mount that still lacks its source.

    `from_` names the stage, image or context that it shows; "" is the build's context for a bind,
    and nothing for the others.
    """

    mount: Mount
    from_: str = ""


def read_mounts(
    texts: Sequence[str], directory: str = "/", fill: Callable[[str], str] = str
) -> tuple[MountFlag, ...]:
    """Return the mounts of a RUN, targets resolved against its working directory.

    `fill` puts variables into a value.
    Errors:  InvalidArgument.
    """
    mounts: list[MountFlag] = []
    agents = 0
    for text in texts:
        values = _values(text, fill)
        if values["type"] == "ssh":
            values.setdefault("target", f"/run/buildkit/ssh_agent.{agents}")
            agents += 1
        mounts.append(_mount(values, directory))
    return tuple(mounts)


def _values(text: str, fill: Callable[[str], str]) -> dict[str, str]:
    """Return the values by key, keys in their long form; a switch alone is "true"."""
    try:
        (fields,) = csv.reader([text], strict=True)
    except (csv.Error, ValueError) as error:
        raise InvalidArgument(f"failed to parse csv mounts: {error}") from None
    values = {"type": "bind"}
    for field in fields:
        key, equals, value = field.partition("=")
        name = _OTHER_NAMES.get(key.lower(), key.lower())
        if name not in _KEYS:
            near = suggest(key.lower(), _KEYS)
            raise InvalidArgument(f"unexpected key '{key[:64]}' in '{field[:200]}'{near}")
        if not equals and name not in _SWITCHES:
            raise InvalidArgument(f"invalid field '{field[:200]}' must be a key=value pair")
        if name == "from" and _VARIABLE.search(value):
            raise InvalidArgument(
                "'from' doesn't support variable expansion, define alias stage instead"
            )
        values.pop(name, None)  # so that the order is that of the last mentions
        values[name] = fill(value) if equals else "true"
    kind = values["type"] = values["type"].lower()
    if kind not in _KINDS:
        raise InvalidArgument(f'unsupported mount type "{kind[:64]}"{suggest(kind, _KINDS)}')
    for name in values:
        if kind not in _ONLY_FOR.get(name, _KINDS):
            raise InvalidArgument(f"unexpected key '{name}' for mount type '{kind}'")
    return values


def _mount(values: Mapping[str, str], directory: str) -> MountFlag:
    kind = values["type"]
    _check(kind, values)
    source, target = values.get("source", ""), values.get("target", "")
    name = values.get("id", "")
    variable = values.get("env", "")
    if kind == "secret":
        name = name or source or posixpath.basename(target) or variable
        target = target if target or variable else f"/run/secrets/{posixpath.basename(name)}"
    elif kind == "ssh":
        name = name or "default"
    elif kind == "cache":
        name = name or posixpath.normpath(target)
    path = "" if variable and not target else _clean(posixpath.join(directory, target))
    if path == "/":
        raise InvalidArgument('invalid mount target "/"')
    mount = Mount(
        kind=kind,
        target=path,
        source_path=_clean(source) if kind in {"bind", "cache"} else "/",
        read_only=_is_read_only(kind, values),
        id=name,
        sharing=_sharing(values),
        is_required=_switch(values, "required"),
        mode=_number(values, "mode", _OCTAL, 8, _MODES.get(kind, 0o755)),
        uid=_number(values, "uid", _DECIMAL, 10, 0),
        gid=_number(values, "gid", _DECIMAL, 10, 0),
        size_bytes=_size(values),
        variable=variable,
    )
    return MountFlag(mount, "" if kind == "tmpfs" else values.get("from", ""))


def _clean(path: str) -> str:
    return posixpath.normpath("/" + path.lstrip("/"))


def _check(kind: str, values: Mapping[str, str]) -> None:
    """Refuse keys that exclude one another, or that the kind does not know."""
    if kind not in _WITH_OWNER:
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
    """Return what `readonly` or `readwrite` says last; else only caches and tmpfs are written."""
    is_read_only = kind not in {"cache", "tmpfs"}
    for name in values:
        if name in {"readonly", "readwrite"}:
            is_read_only = _switch(values, name) is (name == "readonly")
    return is_read_only


def _sharing(values: Mapping[str, str]) -> str:
    sharing = values.get("sharing", "shared").lower()
    if sharing not in _SHARING:
        near = suggest(sharing, _SHARING)
        raise InvalidArgument(f'unsupported sharing value "{sharing[:64]}"{near}')
    return sharing


def _switch(values: Mapping[str, str], name: str) -> bool:
    text = values.get(name, "false")
    found = read_bool(text)
    if found is None:
        raise InvalidArgument(f"invalid value for {name}: {text[:64]}")
    return found


def _number(
    values: Mapping[str, str], name: str, form: re.Pattern[str], base: int, default: int
) -> int:
    text = values.get(name)
    if text is None:
        return default
    if not form.fullmatch(text) or int(text, base) >= 1 << 32:
        raise InvalidArgument(f"invalid value {text[:64]} for {name}")
    return int(text, base)


def _size(values: Mapping[str, str]) -> int:
    text = values.get("size", "0")
    found = read_size(text)
    if found is None:
        raise InvalidArgument(f"invalid value for size: {text[:64]}")
    return found
