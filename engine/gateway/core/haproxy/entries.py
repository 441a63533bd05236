"""Build the HAProxy map entries through which the fixed rules (see `rules.py`) serve a route.

map      key                 value
routes   ADDRESS:PORT        the serial number of the route that accepts connections there
routes   SERIAL              the plan (see below) for requests to the route's port
routes   acme/NAME           the ACME account thumbprint for the host's HTTP-01 challenges
routes   https/NAME          1 if the host name has a certificate
routes   host/NAME           1 if the host name has a route with a path prefix
routes   BACKEND/plain       1 if requests for this stable backend are not redirected to HTTPS
routes   task/SERIAL/TOKEN   for the task that a cookie names: ID|THRESHOLD|SERVER|GRPC SERVER
routes   health/PATH         1 if this is the health path
routes   default-host        the host name that serves unknown names
routes   default-certificate the id of that name's certificate
routes   https-port          `:PORT` for redirects, unless the port is 443
hosts    NAME/PATH/          the plan for requests to this host and path prefix (see `paths.py`)
proxies  SERIAL/DIGITS/HEX   1 if addresses with this prefix are trusted proxies
balancers SUBNET             1 if connections from this subnet use the PROXY protocol
options  DIGEST/NUMBER       a part of a service's options (see `options/encoding.py`)

Each route occupies a slot (a port and its backends; see `slots.py`), and has a serial number that
is never reused. A plan is a string that encodes everything the rules need to route a request, so
one lookup is enough and updates are atomic. Its fields (`PlanField`) are separated by `|`.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from enum import IntEnum, StrEnum
from ipaddress import ip_address, ip_network
from typing import Final, NamedTuple

from engine.gateway.core.haproxy.backends import (
    build_servers,
    get_retryable_backend,
    get_side_backends,
    list_side_tasks,
    parse_task_id,
)
from engine.gateway.core.haproxy.certificates import compute_certificate_id
from engine.gateway.core.haproxy.counts import NO_PERIOD
from engine.gateway.core.haproxy.options.encoding import (
    OPTIONS,
    build_option_entries,
    encode_plan_field,
)
from engine.gateway.core.haproxy.paths import encode_route_path
from engine.gateway.core.haproxy.slots import RouteSlot
from engine.gateway.core.haproxy.validation import MAX_MATCHES
from engine.gateway.core.route import ProxyRoute
from skep.api.types.networking.gateway import HTTPS_PORT, HostRule, RequestField, Side, Split

ROUTES: Final = "routes.map"
HOSTS: Final = "hosts.map"
PROXIES: Final = "proxies.map"
BALANCERS: Final = "balancers.map"
MAPS: Final = (ROUTES, HOSTS, PROXIES, BALANCERS, OPTIONS)
DEFAULT_HOST_KEY: Final = "default-host"
DEFAULT_CERTIFICATE_KEY: Final = "default-certificate"
HTTPS_PORT_KEY: Final = "https-port"
TASK_COOKIE: Final = "skep-task-"
"""The start of the cookie's name. The rest differs by service, since services may share a host."""
PAGE_COOKIE: Final = "skep-page-"
"""Likewise for the cookie that names the side of a browser's page; see `pages.py`."""
TOKEN_BYTES: Final = 8
SAMPLE_RANGE: Final = 2**32
"""The range of a request's sample, a number that decides between the stable and canary tasks.

The request goes to the canary if its sample is below the plan's `PlanField.THRESHOLD`.
"""


class EntryKey(NamedTuple):
    """The file name of a map, and a key in it."""

    map: str
    key: str


class PlanField(IntEnum):
    """The positions of the fields in a plan, which omits those that its mode does not need.

    HAProxy scans a plan for each field, so the most used ones are near its ends. Every plan ends
    with PAGE, the options (see `options/encoding.py`) and the `SplitMode`.

    STABLE, CANARY and MATCHED are destinations: `~HTTP~RETRYABLE~KEY~GRPC~WAIT~SERIAL~STICKY~`.
    KEY counts the request in a stick table. HTTP and GRPC are backends, and so is RETRYABLE if the
    destination has more than one task. If requests wait for a cold start, WAIT is `wait` and SERIAL
    is the route's serial number. If users stay on their task, STICKY is `COOKIE.SERIAL`. MATCHED is
    the canary destination for requests that match a header or cookie.
    """

    TRUST = 1
    """The trusted proxies: `nobody`, `everybody`, or the serial number to look up in `PROXIES`."""
    THRESHOLD = 2
    """The canary weight, scaled to `SAMPLE_RANGE`."""
    SEQUENCE = 3
    """The id of the counter from which each request's sample is derived."""
    HAS_PREFIX = 4
    """1 if the route is limited to a path prefix."""
    STABLE = 5
    CANARY = 6
    MATCHED = 7
    SALT = 8
    """Mixed into the hash of a sticky session, so that each rollout selects different users."""
    STICKY = 9
    """The header or cookie that identifies a sticky session; `-` if there is none."""
    SETS_COOKIE = 10
    """1 if the gateway sets the sticky cookie itself."""
    MATCHES = 11
    """The start of the header and cookie matches, which take two fields each: name and value."""
    PAGE = -3
    """The page cookie without its side; empty if assets are shared like other requests."""


class SplitMode(StrEnum):
    """How a plan splits requests between the stable and the canary tasks.

    STEADY: no split. WEIGHTED: by canary weight, which is 0 for an autoscaled service outside a
    rollout. MATCHING: by weight, and also by headers and cookies.
    """

    STEADY = "steady"
    WEIGHTED = "share"
    MATCHING = "fields"


def build_entries(slot: RouteSlot) -> dict[EntryKey, str]:
    """Return a slot's map entries, ordered so that referenced entries come first."""
    if (route := slot.route) is None:
        return {}
    serial, http = str(slot.serial), route.http
    entries = {
        EntryKey(PROXIES, f"{serial}/{prefix}"): "1"
        for subnet in http.trusted_proxies
        for prefix in _iter_address_prefixes(subnet)
    }
    entries |= {EntryKey(OPTIONS, key): part for key, part in build_option_entries(route).items()}
    entries |= _build_task_entries(slot, route) | _build_listener_entries(slot, route)
    if http.allows_plain_http:
        entries[EntryKey(ROUTES, f"{get_side_backends(slot, Side.STABLE)[0]}/plain")] = "1"
    entries[EntryKey(ROUTES, serial)] = _encode_plan(slot, route, None)
    for address in route.addresses:
        entries[EntryKey(ROUTES, f"{ip_address(address)}:{slot.port}")] = serial
    for rule in http.hosts:
        key = EntryKey(HOSTS, f"{rule.name}{encode_route_path(rule.path)}/")
        entries[key] = _encode_plan(slot, route, rule)
        if rule.path:
            entries[EntryKey(ROUTES, f"host/{rule.name}")] = "1"
        if http.acme_thumbprint:
            entries[EntryKey(ROUTES, f"acme/{rule.name}")] = http.acme_thumbprint
    return entries | {
        EntryKey(ROUTES, f"https/{name}"): "1" for name in _list_https_names(slot, route)
    }


def _build_listener_entries(slot: RouteSlot, route: ProxyRoute) -> dict[EntryKey, str]:
    """Return the entries for the swarm's settings, which all routes with host names share."""
    settings = route.http.listener
    entries = {EntryKey(BALANCERS, subnet): "1" for subnet in settings.balancers}
    if settings.health_path:
        entries[EntryKey(ROUTES, f"health{encode_route_path(settings.health_path) or '/'}")] = "1"
    if settings.https_port != HTTPS_PORT:
        entries[EntryKey(ROUTES, HTTPS_PORT_KEY)] = f":{settings.https_port}"
    if any(rule.name == settings.default_host for rule in route.http.hosts):
        entries[EntryKey(ROUTES, DEFAULT_HOST_KEY)] = settings.default_host
        for certificate in route.http.certificates:
            certificate_id = compute_certificate_id(certificate)
            if settings.default_host in certificate.names and certificate_id in slot.certificates:
                entries[EntryKey(ROUTES, DEFAULT_CERTIFICATE_KEY)] = certificate_id
    return entries


def _build_task_entries(slot: RouteSlot, route: ProxyRoute) -> dict[EntryKey, str]:
    """Return an entry for each task of a sticky route.

    Its threshold selects the task's side. It is empty if the rollout's own cookie or header does.
    """
    if not route.http.is_sticky:
        return {}
    entries, servers, split = {}, build_servers(slot), route.http.split
    for side, threshold in ((Side.STABLE, 0), (Side.CANARY, SAMPLE_RANGE)):
        http_backend, grpc_backend = get_side_backends(slot, side)
        grpc_servers = {parse_task_id(server): server for server in servers[grpc_backend]}
        side_field = threshold if split and split.sticky is None else ""
        for server in servers[http_backend]:
            task_id = parse_task_id(server)
            entries[EntryKey(ROUTES, f"task/{slot.serial}/{_hash_id(task_id)}")] = _join_fields(
                [task_id, side_field, server, grpc_servers[task_id]]
            )
    return entries


def _hash_id(object_id: str) -> str:
    return hashlib.sha256(object_id.encode()).digest()[:TOKEN_BYTES].hex().upper()


def _name_cookie(prefix: str, route: ProxyRoute) -> str:
    return prefix + _hash_id(route.service_id)[:8].lower()


def _list_https_names(slot: RouteSlot, route: ProxyRoute) -> list[str]:
    """Return the names in a route's certificates, plus its hosts that a wildcard name covers."""
    accepted = (
        certificate
        for certificate in route.http.certificates
        if compute_certificate_id(certificate) in slot.certificates
    )
    names = [name for certificate in accepted for name in certificate.names]
    hosts = (rule.name for rule in route.http.hosts)
    return names + [name for name in hosts if f"*.{name.partition('.')[2]}" in names]


def _encode_plan(slot: RouteSlot, route: ProxyRoute, rule: HostRule | None) -> str:
    """Encode the plan for a host rule, or for the route's own port if `rule` is None."""

    def join(fields: list[object], mode: SplitMode, page: str = "") -> str:
        return _join_fields([*fields, page, encode_plan_field(route, rule), mode])

    trust = str(slot.serial) if route.http.trusted_proxies else "nobody"
    if route.has_internal_clients and rule is None:
        trust = "everybody"
    has_prefix = int(rule is not None and bool(rule.path))
    if (split := route.http.split) is None and route.http.is_counted:
        stable = _encode_destination(slot, Side.STABLE, f"{route.service_id}/{NO_PERIOD}/stable")
        return join([trust, 0, slot.serial, has_prefix, stable, stable], SplitMode.WEIGHTED)
    if split is None:
        stable = _encode_destination(slot, Side.STABLE, route.service_id)
        return join([trust, 0, 0, has_prefix, stable], SplitMode.STEADY)
    key = f"{route.service_id}/{split.period}"
    stable = _encode_destination(slot, Side.STABLE, f"{key}/stable")
    canary = _encode_destination(slot, Side.CANARY, f"{key}/canary")
    matched = _encode_destination(slot, Side.CANARY, f"{key}/chosen")
    has_canaries = bool(list_side_tasks(route, Side.CANARY))
    if rule is not None and rule.is_preview and has_canaries:
        # No route uses counter 0, so preview requests do not skew the route's canary weight.
        return join([trust, SAMPLE_RANGE, 0, has_prefix, stable, matched], SplitMode.WEIGHTED)
    threshold = _compute_canary_threshold(route, split) if has_canaries else 0
    page = ""
    if split.keeps_assets and 0 < threshold < SAMPLE_RANGE:
        page = f"{_name_cookie(PAGE_COOKIE, route)}={_hash_id(split.salt)}"
    fields = [trust, threshold, slot.serial, has_prefix, stable, canary]
    matches = split.matches if has_canaries else ()
    if not matches and split.sticky is None:
        return join(fields, SplitMode.WEIGHTED, page)
    fields += [
        matched,
        int.from_bytes(hashlib.sha256(split.salt.encode()).digest()[:4]),
        _encode_field_name(split.sticky) if split.sticky else "-",
        int(split.sets_sticky_cookie and split.sticky is not None),
    ]
    for match in matches:
        fields += [_encode_field_name(match), _encode_field_value(match)]
    fields += ["-", "-"] * (MAX_MATCHES - len(matches))
    return join(fields, SplitMode.MATCHING, page)


def _join_fields(fields: list[object]) -> str:
    return "|".join(map(str, fields))


def _encode_destination(slot: RouteSlot, side: Side, key: str) -> str:
    waits = slot.route is not None and slot.route.http.waits_for_task
    wait_fields = ("wait", str(slot.serial)) if waits else ("", "")
    has_multiple_tasks = slot.route is not None and len(list_side_tasks(slot.route, side)) > 1
    retryable = (has_multiple_tasks and get_retryable_backend(slot, side)) or ""
    sticky = ""
    if slot.route is not None and slot.route.http.is_sticky:
        sticky = f"{_name_cookie(TASK_COOKIE, slot.route)}.{slot.serial}"
    http, grpc = get_side_backends(slot, side)
    return "~".join(("", http, retryable, key, grpc, *wait_fields, sticky, ""))


def _compute_canary_threshold(route: ProxyRoute, split: Split) -> int:
    if split.share and not list_side_tasks(route, Side.STABLE):
        return SAMPLE_RANGE
    return SAMPLE_RANGE * split.share // 100


def _encode_field_name(field: RequestField) -> str:
    """Return the percent-encoded name, prefixed with `c` for a cookie or `h` for a header."""
    name = field.name if field.is_cookie else field.name.lower()
    return ("c" if field.is_cookie else "h") + "".join(f"%{byte:02X}" for byte in name.encode())


def _encode_field_value(field: RequestField) -> str:
    """Hex-encode the value with its preceding delimiter; return `any` if there is no value."""
    if not field.value:
        return "any"
    return (("=" if field.is_cookie else " ") + field.value).encode().hex().upper()


def _iter_address_prefixes(subnet: str) -> Iterator[str]:
    """Yield the hex prefixes that cover a subnet.

    Strings are used because the keys of an IP address map cannot be qualified by route.
    """
    network = ip_network(subnet, strict=False)
    digits = -(-network.prefixlen // 4)
    for part in network.subnets(new_prefix=4 * digits):
        hex_address = part.network_address.packed.hex().upper()
        yield f"{len(hex_address)}/{hex_address[:digits]}"
