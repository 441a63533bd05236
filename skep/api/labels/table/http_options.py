"""The labels of a service's rules in the gateway: guards, limits, redirects and headers."""

from __future__ import annotations

from typing import Final

from skep.api.go_text import parse_size
from skep.api.labels.row import Access, Label, Prerequisite, Topic, requires_opt_in
from skep.api.labels.table.http import (
    HTTP_HOST,
    HTTP_PREVIEW_HOST,
    HTTP_TARGET_PORT,
    HTTP_TRUSTED_PROXIES,
)
from skep.api.labels.value_types import (
    BOOLEAN,
    SECRET_OR_CONFIG,
    ValueType,
    duration,
    match,
    parse_duration,
    sequence,
    text,
)
from skep.api.types.networking.gateway import MAX_HOSTS_PER_LABEL, HostRule
from skep.api.types.networking.http_options import HEADER_NAME_PATTERN, RateLimit
from skep.process.times import DAY_NS, SECOND_NS

HTTP_OPTIONS: Final = Topic("HTTP options", "reference/gateway-options.md")

_MAX_LENGTH: Final = 4096
_MAX_BODY_BYTES: Final = 2**50
_MAX_REQUESTS: Final = 1_000_000
# These headers delimit a response or control its connection, so a change would corrupt it.
_FRAMING_HEADERS: Final = (
    *("connection", "content-encoding", "content-length", "keep-alive", "proxy-connection"),
    *("te", "trailer", "transfer-encoding", "upgrade"),
)
_SUBNETS: Final = HTTP_TRUSTED_PROXIES.type
_NEEDS_PORT: Final = requires_opt_in(HTTP_TARGET_PORT, "the port on which the tasks speak HTTP")
_NEEDS_GATEWAY: Final = Prerequisite(
    "all traffic to pass through the gateway: no `mode=host` for the HTTP port, and no Traefik "
    "labels"
)


def parse_header_name(name: str) -> str:
    """Return the name of a response header that a service may change. Errors: ValueError."""
    try:
        match(HEADER_NAME_PATTERN, name)
    except ValueError:
        raise ValueError(f"{name[:100]!r} is not a header name such as X-Frame-Options") from None
    if name.lower() in _FRAMING_HEADERS:
        raise ValueError(f"{name} cannot be changed, because clients need it to read the response")
    return name


def _parse_header_value(value: str) -> str:
    # A YAML block spreads a long policy over several lines.
    joined = " ".join(filter(None, (line.strip(" \t\r") for line in value.split("\n"))))
    if not joined:
        raise ValueError(f"it is empty: to remove a header, use {HTTP_REMOVED_HEADERS}")
    return match("[ -~]+", joined)[0]


def _split_list(value: str) -> list[str]:
    entries = [entry for part in value.split(",") if (entry := part.strip())]
    if len(entries) > MAX_HOSTS_PER_LABEL:
        raise ValueError(f"it has {len(entries)} entries; the limit is {MAX_HOSTS_PER_LABEL}")
    if not entries:
        raise ValueError("it is empty: give it a value, or remove it")
    return entries


def _parse_redirect(entry: str) -> HostRule:
    """Parse `FROM` or `FROM=TO`. Without TO, `redirect_to` is empty."""
    source, equals, target = entry.rpartition("=") if "=" in entry else (entry, "", "")
    (rule,) = HTTP_HOST.type.parse(source)
    (destination,) = HTTP_HOST.type.parse(target) if equals else (HostRule(name=""),)
    if rule.port or destination.port or destination.path:
        raise ValueError(
            f"{entry!r} has a port, or a path after the `=`: a redirect changes only the host name"
        )
    return HostRule(name=rule.name, path=rule.path, redirect_to=destination.name)


def _parse_body_size(value: str) -> int:
    size = parse_size(value)
    if not size or size > _MAX_BODY_BYTES:
        raise ValueError
    return size


def _parse_rate(value: str) -> RateLimit:
    requests, period = match(r"([0-9]{1,7}) ?r? ?/ ?(\S.*)", value.lower()).groups()
    period_ns = parse_duration(period if period[0].isdigit() else f"1{period}") or 0
    if not 0 < int(requests) <= _MAX_REQUESTS or not 0 < period_ns <= DAY_NS:
        raise ValueError
    if period_ns % SECOND_NS:
        raise ValueError("the period must be a whole number of seconds")
    return RateLimit(int(requests), period_ns // SECOND_NS)


HTTP_BASIC_AUTH: Final = Label(
    name="skep.http.basic-auth-secret",
    type=ValueType(
        "secret", "the name of a secret with an htpasswd file", SECRET_OR_CONFIG.parse, ""
    ),
    topic=HTTP_OPTIONS,
    since="0.4.0",
    access=Access.USER,
    needs=(_NEEDS_PORT, _NEEDS_GATEWAY),
    help="Asks for a user name and password (HTTP basic authentication) from this secret.",
)
HTTP_ALLOW_PREFLIGHT: Final = Label(
    name="skep.http.allow-preflight",
    type=BOOLEAN,
    topic=HTTP_OPTIONS,
    since="0.5.0",
    access=Access.USER,
    default="false",
    needs=(
        _NEEDS_PORT,
        Prerequisite(f"the label {HTTP_BASIC_AUTH}", HTTP_BASIC_AUTH.is_set, is_required=False),
    ),
    help="Lets a browser's CORS preflight request reach the tasks without the password.",
)
HTTP_ALLOWED_ADDRESSES: Final = Label(
    name="skep.http.allowed-addresses",
    type=_SUBNETS,
    topic=HTTP_OPTIONS,
    since="0.4.0",
    access=Access.USER,
    default_note="all",
    needs=(_NEEDS_PORT, _NEEDS_GATEWAY),
    max_length=_MAX_LENGTH,
    is_public=True,
    help="The only clients that may reach the service. Others get 403.",
)
HTTP_REDIRECT_HOST: Final = Label(
    name="skep.http.redirect-host",
    type=sequence(
        "host names as `FROM` or `FROM=TO`, separated by commas",
        lambda value: tuple(map(_parse_redirect, _split_list(value))),
    ),
    topic=HTTP_OPTIONS,
    since="0.4.0",
    access=Access.USER,
    needs=(_NEEDS_PORT, requires_opt_in(HTTP_HOST, "the names to which it redirects")),
    max_length=_MAX_LENGTH,
    is_public=True,
    help="Host names that redirect to the service's first name, or to `TO`, with path and query.",
)
HTTP_STRIP_PREFIX: Final = Label(
    name="skep.http.strip-prefix",
    type=BOOLEAN,
    topic=HTTP_OPTIONS,
    since="0.4.0",
    access=Access.USER,
    default="false",
    needs=(
        _NEEDS_PORT,
        Prerequisite(
            f"a path in {HTTP_HOST}, as in example.com/api",
            lambda labels: any(
                rule.path for rule in (*HTTP_HOST.read(labels), *HTTP_PREVIEW_HOST.read(labels))
            ),
            is_required=False,
        ),
    ),
    help="Removes the host name's path from each request, and sends it as `X-Forwarded-Prefix`.",
)
HTTP_RESPONSE_HEADER: Final = Label(
    name="skep.http.response-header.NAME",
    type=ValueType("text", "a header's value in printable ASCII", _parse_header_value, ""),
    topic=HTTP_OPTIONS,
    since="0.4.0",
    access=Access.USER,
    needs=(_NEEDS_PORT,),
    max_length=_MAX_LENGTH,
    is_raw=True,
    help="Sets the header NAME in every response, in place of the task's own.",
)
HTTP_REMOVED_HEADERS: Final = Label(
    name="skep.http.remove-response-headers",
    type=sequence(
        "header names, separated by commas",
        lambda value: tuple(map(parse_header_name, _split_list(value))),
    ),
    topic=HTTP_OPTIONS,
    since="0.4.0",
    access=Access.USER,
    needs=(_NEEDS_PORT,),
    max_length=_MAX_LENGTH,
    is_public=True,
    help="The headers that the gateway removes from every response.",
)
HTTP_MAX_BODY_SIZE: Final = Label(
    name="skep.http.max-body-size",
    type=ValueType("size", "a size above 0, such as 512k or 10m", _parse_body_size, 0),
    topic=HTTP_OPTIONS,
    since="0.4.0",
    access=Access.USER,
    default_note="no limit",
    needs=(_NEEDS_PORT,),
    help="The maximum size of a request body. Larger requests get 413.",
)
HTTP_RATE_LIMIT: Final = Label(
    name="skep.http.rate-limit",
    type=ValueType[RateLimit | None](
        "rate",
        f"up to {_MAX_REQUESTS} requests in a period of up to a day, such as 10/s or 600/5m",
        _parse_rate,
        None,
    ),
    topic=HTTP_OPTIONS,
    since="0.4.0",
    access=Access.USER,
    default_note="no limit",
    needs=(_NEEDS_PORT,),
    max_length=100,
    help="How many requests each client may send to each node. Further ones get 429.",
)
HTTP_MAINTENANCE: Final = Label(
    name="skep.http.maintenance",
    type=BOOLEAN,
    topic=HTTP_OPTIONS,
    since="0.4.0",
    access=Access.USER,
    default="false",
    needs=(_NEEDS_PORT, _NEEDS_GATEWAY),
    help="Answers all requests with a maintenance page and the status 503.",
)
MAINTENANCE_PAGE: Final = Label(
    name="skep.http.maintenance.page",
    type=ValueType("config", "the name of a config", SECRET_OR_CONFIG.parse, ""),
    topic=HTTP_OPTIONS,
    since="0.4.0",
    access=Access.USER,
    default_note="a built-in page",
    needs=(_NEEDS_PORT,),
    is_public=True,
    help="The config that holds the maintenance page, in HTML or JSON.",
)
MAINTENANCE_TEXT: Final = Label(
    name="skep.http.maintenance.text",
    type=text("a message for visitors", r"[^\0]+"),
    topic=HTTP_OPTIONS,
    since="0.4.0",
    access=Access.USER,
    needs=(
        _NEEDS_PORT,
        Prerequisite(
            f"the built-in page, so no {MAINTENANCE_PAGE}",
            lambda labels: not MAINTENANCE_PAGE.is_set(labels),
            is_required=False,
        ),
    ),
    max_length=2000,
    help="The message on the built-in maintenance page.",
)
MAINTENANCE_ALLOWED_ADDRESSES: Final = Label(
    name="skep.http.maintenance.allowed-addresses",
    type=_SUBNETS,
    topic=HTTP_OPTIONS,
    since="0.4.0",
    access=Access.USER,
    needs=(_NEEDS_PORT,),
    max_length=_MAX_LENGTH,
    is_public=True,
    help="The clients that still reach the service during maintenance.",
)
MAINTENANCE_RETRY_AFTER: Final = Label(
    name="skep.http.maintenance.retry-after",
    type=duration(minimum="1s", maximum="7d"),
    topic=HTTP_OPTIONS,
    since="0.4.0",
    access=Access.USER,
    default="5m",
    needs=(_NEEDS_PORT,),
    help="The maintenance page's `Retry-After`, which tells clients and crawlers when to return.",
)
