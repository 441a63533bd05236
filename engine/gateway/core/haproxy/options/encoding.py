"""Encode a route's options as the map entries that `action.py` reads.

The options are one document: records separated by `,`, each a word and its fields separated by `:`.
All fields are in hex, so no text of a user is ever syntax of a map, a command or Lua. The document
is stored in parts, under the keys DIGEST/1, DIGEST/2 and so on. A plan names the digest, so a
request sees either all old options or all new ones.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator
from functools import lru_cache
from ipaddress import IPv6Address, ip_network
from typing import Final, TypeAlias

from engine.gateway.core.route import ProxyRoute
from skep.api.types.networking.gateway import HostRule
from skep.api.types.networking.http_options import NO_OPTIONS, HttpOptions

OPTIONS: Final = "options.map"
MARKER: Final = "options:"
"""Starts a plan's field for the options: `options:DIGEST:PREFIX:REDIRECT`."""

_PART_LENGTH: Final = 8000
_Record: TypeAlias = tuple[str, *tuple[str | int | bytes, ...]]


def build_option_entries(route: ProxyRoute) -> dict[str, str]:
    """Return the entries of `OPTIONS` for a route."""
    if not any(_has_options(route, rule) for rule in (None, *route.http.hosts)):
        return {}
    digest, document = _encode(route.service_id, route.http.options, route.http.trusted_proxies)
    return {
        f"{digest}/{number}": document[start : start + _PART_LENGTH]
        for number, start in enumerate(range(0, len(document), _PART_LENGTH), start=1)
    }


def encode_plan_field(route: ProxyRoute, rule: HostRule | None) -> str:
    """Return the options in the plan of a host rule, or of the route's port if `rule` is None."""
    if not _has_options(route, rule):
        return ""
    digest, _ = _encode(route.service_id, route.http.options, route.http.trusted_proxies)
    prefix = rule.path if rule and route.http.options.strips_prefix else ""
    redirect = rule.redirect_to if rule else ""
    return f"{MARKER}{digest}:{_to_hex(prefix)}:{_to_hex(redirect)}"


def _has_options(route: ProxyRoute, rule: HostRule | None) -> bool:
    if rule is None:
        return route.http.options != NO_OPTIONS and not route.has_internal_clients
    return route.http.options != NO_OPTIONS or bool(rule.redirect_to)


@lru_cache(maxsize=64)  # each plan of a route needs the digest, at every change of its tasks
def _encode(service_id: str, options: HttpOptions, proxies: tuple[str, ...]) -> tuple[str, str]:
    """Return the digest and the document."""
    records: list[_Record] = [
        ("service", service_id),
        *_iter_ranges("proxy", proxies),
        *_iter_records(options),
        ("last",),
    ]
    document = ",".join(":".join((word, *map(_to_hex, fields))) for word, *fields in records)
    return hashlib.sha256(document.encode()).hexdigest()[:32], document


def _iter_records(options: HttpOptions) -> Iterator[_Record]:
    for name, value in options.response_headers:
        yield "header", name.lower(), value
    if options.allowed_subnets is not None:
        yield ("restricted",)
        yield from _iter_ranges("allowed", options.allowed_subnets)
    if options.passwords is not None:
        yield ("protected",)
        yield from (("user", name, hashed) for name, hashed in options.passwords.hashes)
    if options.allows_preflight:
        yield ("preflight",)
    if options.redirects_prefix:
        yield ("slash",)
    if options.max_body_bytes:
        yield "body", options.max_body_bytes
    if options.rate_limit is not None:
        yield "rate", options.rate_limit.requests, options.rate_limit.period_s
    if (page := options.maintenance) is not None:
        yield "maintenance", page.retry_after_s, page.content_type, page.body
        yield from _iter_ranges("exempt", page.allowed_subnets)


def _iter_ranges(word: str, subnets: Iterable[str]) -> Iterator[_Record]:
    """Yield each subnet's first and last address, in the form of `clients.py`."""
    for subnet in subnets:
        network = ip_network(subnet, strict=False)
        first, last = network[0], network[-1]
        if isinstance(first, IPv6Address) and first.ipv4_mapped:
            yield word, f"4{first.packed[-4:].hex()}", f"4{last.packed[-4:].hex()}"
        else:
            yield word, f"{first.version}{first.packed.hex()}", f"{last.version}{last.packed.hex()}"


def _to_hex(field: str | int | bytes) -> str:
    return (field if isinstance(field, bytes) else str(field).encode()).hex()
