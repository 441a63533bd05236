"""Parse the `skep.http.*` labels: a service's HTTP port, host names, retries and drain timeout."""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache

from msgspec import Struct

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.http import (
    HTTP,
    HTTP_DRAIN,
    HTTP_HOST,
    HTTP_PREVIEW_HOST,
    HTTP_PROTOCOL,
    HTTP_RETRY,
    HTTP_TARGET_PORT,
    HTTP_TRUSTED_PROXIES,
)
from skep.api.types.gateway import HostRule, TaskProtocol


class HttpSettings(Struct, frozen=True, kw_only=True):
    """The parsed labels.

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
    settings = HttpSettings(
        port=HTTP_TARGET_PORT.parse(labels),
        protocol=HTTP_PROTOCOL.parse(labels),
        hosts=_parse_hosts(labels),
        trusted_proxies=HTTP_TRUSTED_PROXIES.parse(labels),
        drain_ns=HTTP_DRAIN.parse(labels),
        repeats_requests=None if retry is None else retry == "idempotent",
    )
    return settings if settings.port else None


def _parse_hosts(labels: Mapping[str, str]) -> tuple[HostRule, ...]:
    rules: dict[tuple[str, str], HostRule] = {}
    for rule in (*HTTP_HOST.parse(labels), *HTTP_PREVIEW_HOST.parse(labels)):
        if rules.setdefault((rule.name, rule.path), rule) != rule:
            raise HTTP_PREVIEW_HOST.error(f"{rule.name + rule.path!r} is also in {HTTP_HOST}")
    return tuple(rules.values())
