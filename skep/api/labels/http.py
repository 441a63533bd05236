"""Parse the `skep.http.*` labels: a service's HTTP port, host names, retries and drain timeout."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from functools import lru_cache

from msgspec import Struct
from msgspec.structs import replace

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.http_options import parse_redirects
from skep.api.labels.table.http import (
    HTTP,
    HTTP_DRAIN,
    HTTP_HOST,
    HTTP_HTTPS_REDIRECT,
    HTTP_PREVIEW_HOST,
    HTTP_PROTOCOL,
    HTTP_RETRY,
    HTTP_STICKY,
    HTTP_TARGET_PORT,
    HTTP_TRUSTED_PROXIES,
)
from skep.api.types.networking.gateway import HostRule, TaskProtocol


class HttpSettings(Struct, frozen=True, kw_only=True):
    """The parsed labels.

    port, extra_ports: the first of the HTTP ports, and the others.
    drain_ns:          how long a stopping task may take to finish its requests.
    repeats_requests:  whether to retry idempotent requests; None for the default, which depends on
                       the cluster's compatibility level.
    """

    port: int
    protocol: TaskProtocol = TaskProtocol.AUTO
    hosts: tuple[HostRule, ...] = ()
    trusted_proxies: tuple[str, ...] = ()
    drain_ns: int = HTTP_DRAIN.default_value
    repeats_requests: bool | None = None
    extra_ports: tuple[int, ...] = ()
    is_sticky: bool = False
    allows_plain_http: bool = False

    @property
    def ports(self) -> tuple[int, ...]:
        """All HTTP ports of the tasks."""
        return (self.port, *self.extra_ports)


def http_settings(labels: Mapping[str, str]) -> HttpSettings | None:
    """Return a stored service's HTTP settings; None if its labels are absent or invalid."""
    if not HTTP_TARGET_PORT.is_set(labels):
        return None
    return _parse_stored(tuple(item for item in labels.items() if item[0].startswith(HTTP.prefix)))


@lru_cache(maxsize=1024)  # indexing and validation parse the same labels many times per write
def _parse_stored(labels: tuple[tuple[str, str], ...]) -> HttpSettings | None:
    try:
        return parse_http_labels(dict(labels))
    except InvalidSpec:
        return None


def parse_http_labels(labels: Mapping[str, str]) -> HttpSettings | None:
    """Parse a service's HTTP labels; None if it has none. Errors: InvalidSpec, naming the label."""
    # Release 0.3.0 may have stored any value here, so ignore an invalid one and keep the route.
    retry = HTTP_RETRY.find(labels)
    ports = HTTP_TARGET_PORT.parse(labels)
    settings = HttpSettings(
        port=ports[0] if ports else 0,
        extra_ports=ports[1:],
        is_sticky=HTTP_STICKY.read(labels),
        allows_plain_http=not HTTP_HTTPS_REDIRECT.read(labels),
        protocol=HTTP_PROTOCOL.parse(labels),
        hosts=_parse_hosts(labels, ports),
        trusted_proxies=HTTP_TRUSTED_PROXIES.parse(labels),
        drain_ns=HTTP_DRAIN.parse(labels),
        repeats_requests=None if retry is None else retry == "idempotent",
    )
    return settings if settings.port else None


def uses_port_syntax(labels: Mapping[str, str]) -> bool:
    """Return whether the labels list ports in a way that release 0.3.0 cannot parse."""
    rules = (*HTTP_HOST.read(labels), *HTTP_PREVIEW_HOST.read(labels))
    return "," in labels.get(HTTP_TARGET_PORT.name, "") or any(rule.port for rule in rules)


def _parse_hosts(labels: Mapping[str, str], ports: tuple[int, ...]) -> tuple[HostRule, ...]:
    rules: dict[tuple[str, str], HostRule] = {}
    for label in (HTTP_HOST, HTTP_PREVIEW_HOST):
        for written in label.parse(labels):
            address = written.name + written.path
            if written.port and written.port not in ports:
                raise label.error(
                    f"the port {written.port} of {address!r} is not in {HTTP_TARGET_PORT}: a port "
                    "after a host name selects the tasks' port, while clients always use 80 and "
                    "443"
                )
            rule = written if written.port in ports[1:] else replace(written, port=0)
            if (first := rules.setdefault((rule.name, rule.path), rule)) == rule:
                continue
            if first.is_preview != rule.is_preview:
                raise label.error(f"{address!r} is also in {HTTP_HOST}")
            raise label.error(f"{address!r} leads to two ports: give each its own name or path")
    hosts = tuple(rules.values())
    with suppress(InvalidSpec):  # managers refuse new mistakes; a stored one must not end the route
        hosts += parse_redirects(labels, hosts)
    return hosts
