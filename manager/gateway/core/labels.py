"""Parse the `skep.http.*` labels: a service's HTTP port, host names, retries and drain timeout."""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import lru_cache
from ipaddress import ip_network
from typing import Final

from msgspec import Struct

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.values import label_error, parse_duration, unquote
from skep.api.types.gateway import MAX_HOSTS_PER_LABEL, PORT_LABEL, HostRule, TaskProtocol
from skep.process.times import HOUR_NS, SECOND_NS

PREFIX: Final = "skep.http."
PORT: Final = PORT_LABEL
HOST: Final = f"{PREFIX}host"
PREVIEW_HOST: Final = f"{PREFIX}preview-host"
PROTOCOL: Final = f"{PREFIX}protocol"
TRUSTED_PROXIES: Final = f"{PREFIX}trusted-proxies"
DRAIN: Final = f"{PREFIX}drain"
RETRY: Final = f"{PREFIX}retry"

MAX_LABEL_LENGTH: Final = 4096
MAX_ENTRIES: Final = MAX_HOSTS_PER_LABEL
_MAX_PATH_LENGTH: Final = 200
_MAX_NAME_LENGTH: Final = 253
_DEFAULT_DRAIN_NS: Final = 30 * SECOND_NS
_MAX_DRAIN_NS: Final = HOUR_NS
_MAX_PORT: Final = 65535
_REPEATS_BY_RETRY: Final = {"idempotent": True, "never": False}
_DNS_LABEL = re.compile(r"[a-z0-9_](?:[a-z0-9_-]{0,61}[a-z0-9_])?")
_PATH = re.compile(r"(?:/(?:[A-Za-z0-9._~@+=-]|%[0-9A-Fa-f]{2}|(?!))++|(?!))*+")
_SCHEME = re.compile(r"https?://", re.IGNORECASE)


class HttpSettings(Struct, frozen=True, kw_only=True):
    """The parsed labels.

    drain_ns:          how long a stopping task may take to finish its requests.
    repeats_requests:  None if the cluster's compatibility level decides.
    """

    port: int
    protocol: TaskProtocol = TaskProtocol.AUTO
    hosts: tuple[HostRule, ...] = ()
    trusted_proxies: tuple[str, ...] = ()
    drain_ns: int = _DEFAULT_DRAIN_NS
    repeats_requests: bool | None = None


def http_settings(labels: Mapping[str, str]) -> HttpSettings | None:
    """Return a stored service's HTTP settings; None if its labels are absent or invalid."""
    if PORT not in labels:
        return None
    return _parse_stored(tuple(item for item in labels.items() if item[0].startswith(PREFIX)))


@lru_cache(maxsize=1024)  # the indexes and checks of one write ask for the same labels many times
def _parse_stored(labels: tuple[tuple[str, str], ...]) -> HttpSettings | None:
    values = dict(labels)
    # Release 0.3.0 may have stored any value, which must not cost the service its route.
    if unquote(values.get(RETRY, "")).lower() not in _REPEATS_BY_RETRY:
        values.pop(RETRY, None)
    try:
        return parse_http_labels(values)
    except InvalidSpec:
        return None


def parse_http_labels(labels: Mapping[str, str]) -> HttpSettings | None:
    """Parse a service's HTTP labels; None if it has none. Errors: InvalidSpec, naming the label."""
    values = {name: text for name, text in labels.items() if name.startswith(PREFIX)}
    if not values:
        return None
    for name, text in values.items():
        if len(text) > MAX_LABEL_LENGTH:
            raise label_error(
                name, f"it has {len(text)} characters; the limit is {MAX_LABEL_LENGTH}"
            )
        values[name] = unquote(text)
    if PORT not in values:
        raise label_error(min(values), f"it needs {PORT}, the port on which the tasks speak HTTP")
    return HttpSettings(
        port=_parse_port(values[PORT]),
        protocol=_parse_protocol(values.get(PROTOCOL, TaskProtocol.AUTO)),
        hosts=_parse_hosts(values),
        trusted_proxies=tuple(map(_parse_subnet, _split_entries(values, TRUSTED_PROXIES))),
        drain_ns=_parse_drain(values[DRAIN]) if DRAIN in values else _DEFAULT_DRAIN_NS,
        repeats_requests=_parse_retry(values[RETRY]) if RETRY in values else None,
    )


def _parse_port(text: str) -> int:
    digits = text.lower().removesuffix("/tcp")
    if not re.fullmatch("[0-9]{1,5}", digits) or not 0 < int(digits) <= _MAX_PORT:
        raise label_error(PORT, f"{text!r} is not a port from 1 to {_MAX_PORT}")
    return int(digits)


def _parse_protocol(text: str) -> TaskProtocol:
    try:
        return TaskProtocol(text.lower())
    except ValueError:
        raise label_error(PROTOCOL, f"expected {' or '.join(TaskProtocol)}, not {text!r}") from None


def _parse_retry(text: str) -> bool:
    if text.lower() not in _REPEATS_BY_RETRY:
        raise label_error(RETRY, f"expected {' or '.join(_REPEATS_BY_RETRY)}, not {text!r}")
    return _REPEATS_BY_RETRY[text.lower()]


def _split_entries(values: Mapping[str, str], label: str) -> list[str]:
    """Split a comma-separated label. Strips whitespace, such as the line breaks of a YAML block."""
    if label not in values:
        return []
    entries = [entry for part in values[label].split(",") if (entry := part.strip())]
    if not entries:
        raise label_error(label, "it is empty: give it a value, or remove it")
    if len(entries) > MAX_ENTRIES:
        raise label_error(label, f"it has {len(entries)} entries; the limit is {MAX_ENTRIES}")
    return entries


def _parse_hosts(values: Mapping[str, str]) -> tuple[HostRule, ...]:
    rules: dict[tuple[str, str], HostRule] = {}
    for label in (HOST, PREVIEW_HOST):
        for entry in _split_entries(values, label):
            rule = parse_host_rule(label, entry)
            if rules.setdefault((rule.name, rule.path), rule) != rule:
                raise label_error(label, f"{entry!r} is also in {HOST}")
    return tuple(rules.values())


def parse_host_rule(label: str, entry: str) -> HostRule:
    """Parse one `NAME[/PATH]` of a label. Errors: InvalidSpec."""
    scheme = _SCHEME.match(entry)
    name, slash, rest = entry[scheme.end() if scheme else 0 :].partition("/")
    path = (slash + rest).removesuffix("/*").rstrip("/")
    is_valid = _PATH.fullmatch(path) and not {".", ".."} & set(path.split("/"))
    if not is_valid or len(path) > _MAX_PATH_LENGTH:
        raise label_error(
            label,
            f"{entry!r} has an invalid path: use up to {_MAX_PATH_LENGTH} letters, digits, "
            "%XX and /._~@+=-",
        )
    return HostRule(name=_parse_host_name(label, name), path=path, is_preview=label == PREVIEW_HOST)


def _parse_host_name(label: str, text: str) -> str:
    name = text.lower().removesuffix(".")
    if not name.isascii():
        raise label_error(label, f"{text!r} is not ASCII: write the name in Punycode (xn--…)")
    parts = name.removeprefix("*.").split(".")
    if len(name) > _MAX_NAME_LENGTH or not all(map(_DNS_LABEL.fullmatch, parts)):
        raise label_error(
            label,
            f"{text!r} is not a host name: write shop.example.com or shop.example.com/api, "
            "without a port, and commas between several",
        )
    return name


def _parse_subnet(text: str) -> str:
    try:
        if "%" not in text:  # reject IPv6 zone ids, which may contain arbitrary text
            return str(ip_network(text, strict=False))
    except ValueError:
        pass
    raise label_error(
        TRUSTED_PROXIES, f"{text!r} is not an address or a subnet such as 10.1.0.0/16"
    )


def _parse_drain(text: str) -> int:
    drain_ns = parse_duration(text)
    if drain_ns is None or drain_ns > _MAX_DRAIN_NS:
        raise label_error(DRAIN, f"{text!r} is not a duration of at most 1h: write 30s or 5m")
    return drain_ns
