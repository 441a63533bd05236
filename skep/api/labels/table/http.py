"""The labels of HTTP routes through the gateway."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from ipaddress import ip_network
from typing import Final, TypeVar

from skep.api.labels.row import Access, Label, Prerequisite, Topic, requires_opt_in
from skep.api.labels.value_types import (
    BOOLEAN,
    MAX_PORT,
    SECRET_OR_CONFIG,
    ValueType,
    choice,
    duration,
    integer,
    sequence,
)
from skep.api.types.networking.gateway import (
    MAX_HOSTS_PER_LABEL,
    MAX_HTTP_PORTS,
    HostRule,
    TaskProtocol,
)

T = TypeVar("T")

HTTP: Final = Topic("HTTP routes", "reference/gateway.md", "skep.http.")
ACME: Final = "acme"

_MAX_LENGTH: Final = 4096
_MAX_PATH_LENGTH: Final = 200
_MAX_NAME_LENGTH: Final = 253
_DNS_LABEL: Final = re.compile(r"[a-z0-9_](?:[a-z0-9_-]{0,61}[a-z0-9_])?")
_PATH: Final = re.compile(r"(?:/(?:[A-Za-z0-9._~@+=-]|%[0-9A-Fa-f]{2}|(?!))++|(?!))*+")
_ESCAPE: Final = re.compile(r"%[0-9A-Fa-f]{2}")
_LITERAL: Final = re.compile(r"[A-Za-z0-9._~@+=-]")
_NAME_AND_PORT: Final = re.compile(r"(.*):([0-9]{1,5})", re.DOTALL)
_SCHEME: Final = re.compile(r"https?://", re.IGNORECASE)
_PORT: Final = integer(1, MAX_PORT, f"a port from 1 to {MAX_PORT}")


def _list_of(parse_entry: Callable[[str], T], hint: str) -> ValueType[tuple[T, ...]]:
    def parse(text: str) -> tuple[T, ...]:
        # Strip the line breaks that a YAML block leaves around entries.
        entries = [entry for part in text.split(",") if (entry := part.strip())]
        if not entries:
            raise ValueError("it is empty: give it a value, or remove it")
        if len(entries) > MAX_HOSTS_PER_LABEL:
            raise ValueError(f"it has {len(entries)} entries; the limit is {MAX_HOSTS_PER_LABEL}")
        return tuple(map(parse_entry, entries))

    return sequence(f"{hint}, separated by commas", parse)


def _parse_host_rule(entry: str, *, is_preview: bool = False) -> HostRule:
    scheme = _SCHEME.match(entry)
    name, slash, rest = entry[scheme.end() if scheme else 0 :].partition("/")
    path = (slash + rest).removesuffix("/*").rstrip("/")
    is_valid = _PATH.fullmatch(path) and not {".", ".."} & set(path.split("/"))
    if not is_valid or len(path) > _MAX_PATH_LENGTH:
        raise ValueError(
            f"{entry!r} has an invalid path: use up to {_MAX_PATH_LENGTH} letters, digits, "
            "%XX and /._~@+=-"
        )
    port = 0
    if parts := _NAME_AND_PORT.fullmatch(name):
        name, port = parts[1], int(parts[2])
        if not 0 < port <= MAX_PORT:
            raise ValueError(f"{entry!r} has an invalid port: use 1 to {MAX_PORT}")
    path = "/".join(map(_normalize_segment, path.split("/")))
    return HostRule(name=_parse_host_name(name), path=path, is_preview=is_preview, port=port)


def _normalize_segment(segment: str) -> str:
    """Return one spelling for all that the gateway treats as equal, so that conflicts are found."""

    def normalize(escape: re.Match[str]) -> str:
        character = chr(int(escape[0][1:], 16))
        return character if _LITERAL.fullmatch(character) else escape[0].upper()

    normalized = _ESCAPE.sub(normalize, segment)
    return segment if normalized in (".", "..") else normalized


def _parse_ports(text: str) -> tuple[int, ...]:
    entries = [part.strip().lower().removesuffix("/tcp") for part in text.split(",")]
    ports = tuple(dict.fromkeys(map(_PORT.parse, entries)))
    if len(ports) > MAX_HTTP_PORTS:
        raise ValueError(f"it has {len(ports)} ports; the limit is {MAX_HTTP_PORTS}")
    return ports


def _parse_host_name(text: str) -> str:
    name = text.lower().removesuffix(".")
    if not name.isascii():
        raise ValueError(f"{text!r} is not ASCII: write the name in Punycode (xn--…)")
    parts = name.removeprefix("*.").split(".")
    if len(name) > _MAX_NAME_LENGTH or not all(map(_DNS_LABEL.fullmatch, parts)):
        raise ValueError(
            f"{text!r} is not a host name: write shop.example.com or shop.example.com/api, "
            "with commas between several"
        )
    return name


def _parse_subnet(text: str) -> str:
    try:
        if "%" not in text:  # reject IPv6 zone ids, which may contain arbitrary text
            return str(ip_network(text, strict=False))
    except ValueError:
        pass
    raise ValueError(f"{text!r} is not an address or a subnet such as 10.1.0.0/16")


def _parse_certificate_secrets(text: str) -> tuple[str, ...]:
    """Return the names of the secrets with the certificate and its key; none for ACME."""
    if text.lower() == ACME:
        return ()
    names = tuple(dict.fromkeys(SECRET_OR_CONFIG.parse(name.strip()) for name in text.split(",")))
    if len(names) > 2:
        raise ValueError
    return names


HTTP_TARGET_PORT: Final = Label(
    name="skep.http.port",
    type=ValueType[tuple[int, ...]](
        "list",
        f"{_PORT.hint}, or several separated by commas",
        _parse_ports,
        (),
        minimum=_PORT.minimum,
        maximum=_PORT.maximum,
    ),
    topic=HTTP,
    since="0.3.0",
    access=Access.USER,
    needs=(Prerequisite("an overlay network, if the service has networks"),),
    max_length=_MAX_LENGTH,
    is_public=True,
    help="The ports on which the tasks speak HTTP/1.1, HTTP/2, gRPC or WebSocket, without TLS.",
)
_NEEDS_PORT: Final = requires_opt_in(HTTP_TARGET_PORT, "the port on which the tasks speak HTTP")
HTTP_HOST: Final = Label(
    name="skep.http.host",
    type=_list_of(_parse_host_rule, "host names as NAME[:PORT][/PATH]"),
    topic=HTTP,
    since="0.3.0",
    access=Access.USER,
    needs=(_NEEDS_PORT,),
    max_length=_MAX_LENGTH,
    is_public=True,
    help="The host names under which every node serves the service, on ports 80 and 443.",
)
HTTP_PREVIEW_HOST: Final = Label(
    name="skep.http.preview-host",
    type=_list_of(partial(_parse_host_rule, is_preview=True), "host names as NAME[:PORT][/PATH]"),
    topic=HTTP,
    since="0.3.0",
    access=Access.USER,
    needs=(_NEEDS_PORT,),
    max_length=_MAX_LENGTH,
    is_public=True,
    help="Host names that route to the new tasks during a rollout, and otherwise to the service.",
)
HTTP_CERTIFICATE: Final = Label(
    name="skep.http.certificate",
    type=ValueType[tuple[str, ...]](
        "text",
        f"{ACME}, the name of a secret, or two names as CERT,KEY",
        _parse_certificate_secrets,
        (),
        (ACME,),
    ),
    topic=HTTP,
    since="0.3.0",
    access=Access.USER,
    default_note="no HTTPS",
    needs=(
        _NEEDS_PORT,
        Prerequisite(
            f"{HTTP_HOST}, the names that the certificate is for",
            lambda labels: HTTP_HOST.is_set(labels) or HTTP_PREVIEW_HOST.is_set(labels),
        ),
    ),
    max_length=_MAX_LENGTH,
    help="Serves the host names over HTTPS, with a certificate from an ACME CA or from secrets.",
)
HTTP_HTTPS_REDIRECT: Final = Label(
    name="skep.http.https-redirect",
    type=BOOLEAN,
    topic=HTTP,
    since="0.4.0",
    access=Access.USER,
    default="true",
    needs=(_NEEDS_PORT,),
    max_length=_MAX_LENGTH,
    help="Whether plain requests for a host name with a certificate are redirected to HTTPS.",
)
HTTP_STICKY: Final = Label(
    name="skep.http.sticky",
    type=BOOLEAN,
    topic=HTTP,
    since="0.4.0",
    access=Access.USER,
    default="false",
    needs=(_NEEDS_PORT,),
    max_length=_MAX_LENGTH,
    help="Keeps each user on one task, by a cookie.",
)
HTTP_PROTOCOL: Final = Label(
    name="skep.http.protocol",
    type=choice(TaskProtocol),
    topic=HTTP,
    since="0.3.0",
    access=Access.USER,
    default="auto",
    needs=(_NEEDS_PORT,),
    max_length=_MAX_LENGTH,
    help="The protocol from the gateway to the tasks. `auto` uses HTTP/2 only for gRPC calls, "
    "and for tasks that do not speak HTTP/1.",
)
HTTP_TRUSTED_PROXIES: Final = Label(
    name="skep.http.trusted-proxies",
    type=_list_of(_parse_subnet, "addresses and subnets"),
    topic=HTTP,
    since="0.3.0",
    access=Access.USER,
    needs=(_NEEDS_PORT,),
    max_length=_MAX_LENGTH,
    is_public=True,
    help="The load balancers whose forwarding headers the gateway trusts.",
)
HTTP_DRAIN: Final = Label(
    name="skep.http.drain",
    type=duration(maximum="1h"),
    topic=HTTP,
    since="0.3.0",
    access=Access.USER,
    default="30s",
    needs=(_NEEDS_PORT,),
    max_length=_MAX_LENGTH,
    help="How long a stopping task may take to finish its requests.",
)
HTTP_RETRY: Final = Label(
    name="skep.http.retry",
    type=choice(("idempotent", "never")),
    topic=HTTP,
    since="0.4.0",
    access=Access.USER,
    default_note="`idempotent` from the compatibility level 0.4.0, and `never` below it",
    needs=(_NEEDS_PORT,),
    max_length=_MAX_LENGTH,
    help="Whether the gateway retries an idempotent request if its task is lost.",
)
