"""Translate options from Traefik's labels into the format of its HTTP provider.

Traefik rejects the whole document if a single value is invalid, so only known options with valid
values are translated.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any, Final, TypeAlias

from skep.api.labels.traefik import PORT_OPTION, Options, is_true

Document: TypeAlias = dict[str, Any]
_OptionTable: TypeAlias = Mapping[str, tuple[str, Callable[[str], object]]]

_MAX_LENGTH: Final = 4096
_MAX_PRIORITY: Final = 2**62
SCHEME_OPTION: Final = "loadbalancer.server.scheme"


def _parse_text(value: str) -> str | None:
    is_valid = len(value) <= _MAX_LENGTH and re.sub("[\t\n]", "", value).isprintable()
    return value if value and is_valid else None


def _parse_names(value: str) -> list[str] | None:
    names = [name.strip() for name in value.split(",")]
    return names if all(re.fullmatch(r"[\w@-]{1,200}", name, re.ASCII) for name in names) else None


def _parse_references(value: str) -> list[str] | None:
    """Parse a list of names, and add `@swarm` to each name that specifies no provider."""
    names = _parse_names(value)
    return names and [name if "@" in name else f"{name}@swarm" for name in names]


def _parse_reference(value: str) -> str | None:
    names = _parse_references(value)
    return names[0] if names and len(names) == 1 else None


def _parse_integer(value: str) -> int | None:
    is_valid = re.fullmatch("-?[0-9]{1,19}", value) and abs(int(value)) < _MAX_PRIORITY
    return int(value) if is_valid else None


def _parse_section(value: str) -> Document | bool:
    """Parse a flag that enables a section: an empty section if it is true, otherwise False."""
    return {} if is_true(value) else False


_STICKY_COOKIE: Final = "loadbalancer.sticky.cookie"
# Maps each option to its path in the document and its parser. A parser returns None for an invalid
# value. An empty path marks an option that the caller handles itself.
SERVICE_OPTIONS: Final[_OptionTable] = {
    PORT_OPTION: ("", _parse_integer),
    SCHEME_OPTION: ("", {"http": "http", "https": "https", "h2c": "h2c"}.get),
    "loadbalancer.passhostheader": ("passHostHeader", is_true),
    "loadbalancer.serverstransport": ("serversTransport", _parse_reference),
    "loadbalancer.sticky": ("sticky.cookie", _parse_section),
    _STICKY_COOKIE: ("sticky.cookie", _parse_section),
    f"{_STICKY_COOKIE}.name": ("sticky.cookie.name", _parse_text),
    f"{_STICKY_COOKIE}.secure": ("sticky.cookie.secure", is_true),
    f"{_STICKY_COOKIE}.httponly": ("sticky.cookie.httpOnly", is_true),
    f"{_STICKY_COOKIE}.samesite": ("sticky.cookie.sameSite", _parse_text),
}
ROUTER_OPTIONS: Final[_OptionTable] = {
    "service": ("", _parse_text),
    "rule": ("rule", _parse_text),
    "priority": ("priority", _parse_integer),
    "entrypoints": ("entryPoints", _parse_names),
    "middlewares": ("middlewares", _parse_references),
    "tls": ("tls", _parse_section),
    # A copied router needs no resolver: Traefik shares the certificate that the original obtains.
    "tls.certresolver": ("tls", lambda _: {}),
    "tls.domains": ("tls", lambda _: {}),
    "tls.options": (
        "tls.options",
        lambda value: value if value == "default" else _parse_reference(value),
    ),
}


def translate(options: Options, table: _OptionTable) -> tuple[Document, list[str]]:
    """Return the translated document, and the names of the unknown or invalid options."""
    document: Document = {}
    skipped = []
    for option in sorted(options):  # a section sorts before its nested options
        path, parse = table.get(option.partition("[")[0], ("", lambda _: None))
        value = parse(options[option])
        if value is None:
            skipped.append(option)
        elif path and not (value is False and parse is _parse_section):
            *parents, name = path.split(".")
            parent = document
            for key in parents:
                parent = parent.setdefault(key, {})
            parent.setdefault(name, value)
    return document, skipped
