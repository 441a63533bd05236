"""Validate the route fields that are written unescaped into HAProxy maps and commands."""

from __future__ import annotations

import re
from collections.abc import Iterable
from ipaddress import ip_address, ip_network
from typing import Final

from engine.gateway.core.route import ProxyRoute
from skep.api.types.networking.gateway import Split
from skep.api.types.networking.http_options import HEADER_NAME_PATTERN, HttpOptions

MAX_MATCHES: Final = 2
HOST_NAME: Final = re.compile(r"(\*\.)?[a-z0-9_][a-z0-9_.-]{0,252}")
_PATH = re.compile(r"(/[A-Za-z0-9._~@+=%/-]{0,1000})?")
_ID = re.compile(r"[A-Za-z0-9_.-]{1,80}")
_FIELD_NAME = re.compile(r"[!-~]{1,200}")
_FIELD_VALUE = re.compile(r"[ -~]{0,1000}")
_HEADER_NAME = re.compile(HEADER_NAME_PATTERN)
_HEADER_VALUE = re.compile(r"[ -~]*")
_THUMBPRINT = re.compile(r"[A-Za-z0-9_-]{0,200}")
_ADDRESS = re.compile(r"[0-9A-Fa-f.:/]+")


def check_route(route: ProxyRoute) -> None:
    """Reject a route that HAProxy cannot serve. Errors: ValueError, with the reason."""
    http = route.http
    for port in (http.port, http.listener.https_port):
        if not 0 < port <= 65535:
            raise ValueError(f"{port} is not a port")
    subnets = [*http.trusted_proxies, *http.listener.balancers]
    addresses = [*route.addresses, *route.tasks.values()]
    _check("id", _ID, [route.service_id, *route.tasks])
    _check("address", _ADDRESS, [*addresses, *subnets])
    _check("host name", HOST_NAME, (rule.name for rule in http.hosts))
    _check("path", _PATH, [*(rule.path for rule in http.hosts), http.listener.health_path])
    _check("thumbprint", _THUMBPRINT, [http.acme_thumbprint])
    for address in addresses:
        ip_address(address)
    for subnet in subnets:
        ip_network(subnet, strict=False)
    if http.split is not None:
        _check_split(http.split)
    _check("host name", HOST_NAME, filter(None, (rule.redirect_to for rule in http.hosts)))
    _check_options(http.options)


def _check_options(options: HttpOptions) -> None:
    page = options.maintenance
    for subnet in (*(options.allowed_subnets or ()), *(page.allowed_subnets if page else ())):
        ip_network(subnet, strict=False)
    _check("header name", _HEADER_NAME, (name for name, _ in options.response_headers))
    _check("header value", _HEADER_VALUE, (value for _, value in options.response_headers))


def _check_split(split: Split) -> None:
    if not 0 <= split.share <= 100:
        raise ValueError(f"{split.share} is not a percentage")
    if len(split.matches) > MAX_MATCHES:
        raise ValueError(f"it has more than {MAX_MATCHES} matches")
    fields = [*split.matches, *([split.sticky] if split.sticky else [])]
    _check("period", _ID, [split.period])
    _check("header or cookie name", _FIELD_NAME, (field.name for field in fields))
    _check("header or cookie value", _FIELD_VALUE, (field.value for field in fields))


def _check(kind: str, pattern: re.Pattern[str], values: Iterable[str]) -> None:
    for value in values:
        if not pattern.fullmatch(value):
            raise ValueError(f"{value[:100]!r} is not a valid {kind}")
