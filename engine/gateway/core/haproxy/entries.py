"""The map entries by which HAProxy's fixed rules serve a route.

map        key                     value
routes     ADDRESS:PORT            the serial of the route that accepts connections there
routes     SERIAL                  the route's plan: the fields of `PlanField`
routes     acme/NAME               the thumbprint for the name's challenges
routes     https/NAME              1: the name has a certificate
prefixes   NAME/PATH/              the route's serial, then the flags of the host rule
prefixes   /SERIAL/DIGITS/HEX      1: addresses that begin so are trusted proxies
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from enum import IntEnum, StrEnum
from ipaddress import ip_address, ip_network
from typing import Final, NamedTuple

from api.types.gateway import RequestField, Side, Split
from engine.gateway.core.haproxy.backends import backends_for, tasks_of
from engine.gateway.core.haproxy.certificates import id_of
from engine.gateway.core.haproxy.slots import Slot
from engine.gateway.core.route import Route

ROUTES: Final = "routes.map"
PREFIXES: Final = "prefixes.map"
DRAWS: Final = 2**32
"""A request draws a number below this, and goes to the new side if that is below the limit."""


class EntryKey(NamedTuple):
    """The file name of a map, and a key in it."""

    map: str
    key: str


class PlanField(IntEnum):
    """The positions of a plan's fields, which `|` separates. Only a split has more than two."""

    FLAGS = 1
    STABLE = 2
    CANARY = 3
    LIMIT = 4
    PERIOD = 5
    SALT = 6
    STICKY = 7
    MATCHES = 8
    """From here on, each match has two fields: its name and its value."""


class Flag(StrEnum):
    """The letters in the flags of a plan or a host rule."""

    INSIDE = "i"
    TRUSTS_PROXIES = "t"
    SPLIT = "s"
    HAS_CANARIES = "c"
    READS_FIELDS = "f"
    SETS_COOKIE = "o"
    PREVIEW = "p"
    HAS_PREFIX = "x"


def entries_of(slot: Slot) -> dict[EntryKey, str]:
    """Return a slot's entries; the plan comes first, since the others refer to it."""
    if (route := slot.route) is None:
        return {}
    serial, http = str(slot.serial), route.http
    entries = {EntryKey(ROUTES, serial): _plan(slot, route)}
    for subnet in http.trusted_proxies:
        for prefix in _address_prefixes(subnet):
            entries[EntryKey(PREFIXES, f"/{serial}/{prefix}")] = "1"
    for address in route.addresses:
        entries[EntryKey(ROUTES, f"{ip_address(address)}:{slot.port}")] = serial
    for rule in http.hosts:
        path = rule.path.rstrip("/")
        flags = _flags({Flag.PREVIEW: rule.is_preview, Flag.HAS_PREFIX: bool(path)})
        entries[EntryKey(PREFIXES, f"{rule.name}{path}/")] = f"{serial}|{flags}"
        if http.acme_thumbprint:
            entries[EntryKey(ROUTES, f"acme/{rule.name}")] = http.acme_thumbprint
    for certificate in http.certificates:
        if id_of(certificate) in slot.certificates:
            entries |= {EntryKey(ROUTES, f"https/{name}"): "1" for name in certificate.names}
    return entries


def _plan(slot: Slot, route: Route) -> str:
    flags = {Flag.INSIDE: route.is_inside, Flag.TRUSTS_PROXIES: bool(route.http.trusted_proxies)}
    fields = ["/".join(backends_for(slot, Side.STABLE))]
    if (split := route.http.split) is not None:
        has_canaries = bool(tasks_of(route, Side.CANARY))
        matches = split.matches if has_canaries else ()
        flags |= {
            Flag.SPLIT: True,
            Flag.HAS_CANARIES: has_canaries,
            Flag.READS_FIELDS: bool(matches or split.sticky),
            Flag.SETS_COOKIE: split.sets_sticky_cookie and split.sticky is not None,
        }
        fields += [
            "/".join(backends_for(slot, Side.CANARY)),
            str(_limit(route, split) if has_canaries else 0),
            f"{route.service_id}/{split.period}",
            str(int.from_bytes(hashlib.sha256(split.salt.encode()).digest()[:4])),
            _field_name(split.sticky) if split.sticky else "",
        ]
        for match in matches:
            fields += [_field_name(match), _field_value(match)]
    return "|".join([_flags(flags), *fields])


def _limit(route: Route, split: Split) -> int:
    if split.share and not tasks_of(route, Side.STABLE):
        return DRAWS
    return DRAWS * split.share // 100


def _flags(flags: dict[Flag, bool]) -> str:
    return "".join(flag for flag, is_set in flags.items() if is_set) or "-"


def _field_name(field: RequestField) -> str:
    """Return `c` for a cookie or `h` for a header, and the percent-encoded name."""
    name = field.name if field.is_cookie else field.name.lower()
    return ("c" if field.is_cookie else "h") + "".join(f"%{byte:02X}" for byte in name.encode())


def _field_value(field: RequestField) -> str:
    """Return in hex the value and the character before it in a request; `any` without a value."""
    if not field.value:
        return "any"
    return (("=" if field.is_cookie else " ") + field.value).encode().hex().upper()


def _address_prefixes(subnet: str) -> Iterator[str]:
    """Yield the prefixes in hex that cover a subnet. A map of addresses cannot vary by route."""
    network = ip_network(subnet, strict=False)
    digits = -(-network.prefixlen // 4)
    for part in network.subnets(new_prefix=4 * digits):
        text = part.network_address.packed.hex().upper()
        yield f"{len(text)}/{text[:digits]}"
