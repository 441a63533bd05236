"""Validate `registry-mirrors` and `insecure-registries` of daemon.json."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from urllib.parse import urlsplit

from skep.api.errors import InvalidArgument
from skep.api.references import is_domain
from skep.registry.core.endpoints import is_cidr

_SCHEMES = ("http", "https")


class InvalidMirror(InvalidArgument):
    """The URL of a Docker Hub mirror is invalid."""

    def __init__(self, redacted: str, reason: str) -> None:
        super().__init__(f"registry-mirrors: invalid mirror {redacted!r}: {reason}")


class InvalidInsecureRegistry(InvalidArgument):
    """An `insecure-registries` entry is not a host, host:port or CIDR range."""

    def __init__(self, entry: str) -> None:
        redacted = entry.rpartition("@")[2]
        super().__init__(
            f"insecure-registries: {redacted!r} is not a host, host:port or CIDR range"
        )


def parse_mirrors(urls: Iterable[str]) -> tuple[str, ...]:
    """Return the valid mirrors, without duplicates."""
    return _parse_skipping_invalid(_parse_mirror, urls)


def parse_insecure_registries(entries: Iterable[str]) -> tuple[str, ...]:
    """Return the valid insecure registries and CIDR ranges, without duplicates or schemes."""
    return _parse_skipping_invalid(_parse_insecure, entries)


def registry_warnings(
    insecure: Iterable[str], mirrors: Iterable[str], *, match_any_port: bool = False
) -> Iterator[str]:
    """Yield a warning for each ignored or questionable entry, with passwords redacted."""
    for entry in insecure:
        try:
            name = _parse_insecure(entry)
        except InvalidInsecureRegistry as error:
            yield f"{error.message}; it is ignored"
            continue
        if "://" in entry:
            yield f"insecure-registries: {entry!r} should not have a scheme; using {name!r}"
        if match_any_port and not is_cidr(name) and urlsplit(f"//{name}").port is None:
            yield f"insecure-registries: {name!r} has no port, so all its ports are insecure"
    for url in mirrors:
        try:
            _parse_mirror(url)
        except InvalidMirror as error:
            yield f"{error.message}; it is ignored"


def _parse_skipping_invalid(parse: Callable[[str], str], entries: Iterable[str]) -> tuple[str, ...]:
    parsed_entries: dict[str, None] = {}
    for entry in entries:
        with suppress(InvalidMirror, InvalidInsecureRegistry):
            parsed_entries[parse(entry)] = None
    return tuple(parsed_entries)


def _parse_mirror(url: str) -> str:
    scheme, separator, rest = url.partition("://")
    redacted = f"{scheme}://{rest.rpartition('@')[2]}" if separator else url.rpartition("@")[2]
    if scheme not in _SCHEMES or not separator:
        raise InvalidMirror(redacted, "it must begin with https:// or http://")
    try:
        parts = urlsplit(url)
        has_host = is_domain(parts.netloc.rpartition("@")[2]) and parts.port != 0
    except ValueError:
        has_host = False
    if not has_host:
        raise InvalidMirror(redacted, "it has no valid host")
    if parts.query or parts.fragment:
        raise InvalidMirror(redacted, "it has a query or a fragment")
    if "@" in parts.netloc:
        raise InvalidMirror(redacted, "it must not have a user name or a password")
    return url


def _parse_insecure(entry: str) -> str:
    scheme, separator, rest = entry.partition("://")
    name = rest.rstrip("/") if separator and scheme.lower() in _SCHEMES else entry
    if is_cidr(name):
        return name
    host = f"[{name}]" if name.count(":") > 1 and not name.startswith("[") else name
    try:
        port = urlsplit(f"//{host}").port
    except ValueError:
        port = 0
    if port == 0 or not is_domain(host):
        raise InvalidInsecureRegistry(entry)
    return host
