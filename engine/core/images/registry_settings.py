"""Settings of registries in daemon.json, checked before use."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from urllib.parse import urlsplit

from api.errors import InvalidArgument
from api.references import is_domain
from engine.core.images.registry_endpoints import is_range

_SCHEMES = ("http", "https")


class InvalidMirror(InvalidArgument):
    """A mirror of Docker Hub that no image could come from."""

    def __init__(self, shown: str, reason: str) -> None:
        super().__init__(f"registry-mirrors: invalid mirror {shown!r}: {reason}")


class InvalidRegistry(InvalidArgument):
    """An entry that names neither a registry nor a range of addresses."""

    def __init__(self, entry: str) -> None:
        shown = entry.rpartition("@")[2]
        super().__init__(
            f"insecure-registries: {shown!r} is no host, host:port or range of addresses"
        )


def read_mirrors(urls: Iterable[str]) -> tuple[str, ...]:
    """Return the valid mirrors, each once."""
    return _valid(_mirror, urls)


def read_insecure(entries: Iterable[str]) -> tuple[str, ...]:
    """Return the valid insecure registries and ranges, each once and without a scheme."""
    return _valid(_insecure, entries)


def registry_warnings(
    insecure: Iterable[str], mirrors: Iterable[str], *, is_any_port: bool = False
) -> Iterator[str]:
    """Yield a warning for each entry that is ignored or unwise; passwords are left out."""
    for entry in insecure:
        try:
            name = _insecure(entry)
        except InvalidRegistry as error:
            yield f"{error.message}; it is ignored"
            continue
        if "://" in entry:
            yield f"insecure-registries: {entry!r} should not have a scheme; {name!r} is taken"
        if is_any_port and not is_range(name) and urlsplit(f"//{name}").port is None:
            yield f"insecure-registries: {name!r} has no port, so all its ports are insecure"
    for url in mirrors:
        try:
            _mirror(url)
        except InvalidMirror as error:
            yield f"{error.message}; it is ignored"


def _valid(read: Callable[[str], str], entries: Iterable[str]) -> tuple[str, ...]:
    names: dict[str, None] = {}
    for entry in entries:
        with suppress(InvalidMirror, InvalidRegistry):
            names[read(entry)] = None
    return tuple(names)


def _mirror(url: str) -> str:
    scheme, mark, rest = url.partition("://")
    shown = f"{scheme}://{rest.rpartition('@')[2]}" if mark else url.rpartition("@")[2]
    if scheme not in _SCHEMES or not mark:
        raise InvalidMirror(shown, "it must begin with https:// or http://")
    try:
        parts = urlsplit(url)
        is_named = is_domain(parts.netloc.rpartition("@")[2]) and parts.port != 0
    except ValueError:
        is_named = False
    if not is_named:
        raise InvalidMirror(shown, "it names no host")
    if parts.query or parts.fragment:
        raise InvalidMirror(shown, "it has a query or a fragment")
    if "@" in parts.netloc:
        raise InvalidMirror(shown, "it must not have a user name or a password")
    return url


def _insecure(entry: str) -> str:
    scheme, mark, rest = entry.partition("://")
    name = rest.rstrip("/") if mark and scheme.lower() in _SCHEMES else entry
    if is_range(name):
        return name
    host = f"[{name}]" if name.count(":") > 1 and not name.startswith("[") else name
    try:
        port = urlsplit(f"//{host}").port
    except ValueError:
        port = 0
    if port == 0 or not is_domain(host):
        raise InvalidRegistry(entry)
    return host
