"""Traefik's labels on a service, read as its swarm provider reads them: keys in any case."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, TypeAlias

from msgspec import Struct

Options: TypeAlias = Mapping[str, str]
"""The labels of one router or service, by the rest of their keys: `rule`, `tls.options`."""

PORT_OPTION: Final = "loadbalancer.server.port"
HTTP_PROVIDER: Final = "@http"

_PREFIX: Final = "traefik."
_TRUE: Final = frozenset({"1", "t", "true"})
_FALSE: Final = frozenset({"0", "f", "false"})
_MAX_PORT: Final = 65535


class TraefikLabels(Struct, frozen=True):
    """The labels of a service that Traefik routes to; keys in lower case, without `traefik.`."""

    values: Mapping[str, str]

    @property
    def has_lbswarm(self) -> bool:
        """Whether the swarm provider sends requests to the virtual address."""
        return is_true(self._setting("lbswarm"))

    @property
    def lbswarm_label(self) -> str:
        """The spelling that fits the other labels: Traefik skips a service that mixes the two."""
        is_old = any(key.startswith("docker.") for key in self.values)
        return f"{_PREFIX}{'docker' if is_old else 'swarm'}.lbswarm"

    @property
    def network(self) -> str:
        """The name of the network on which Traefik reaches the service; "" for any."""
        return self._setting("network")

    @property
    def routers(self) -> dict[str, Options]:
        """The HTTP routers by name."""
        return self._group("http.routers.")

    @property
    def services(self) -> dict[str, Options]:
        """The HTTP services by name."""
        return self._group("http.services.")

    @property
    def uses_http_provider(self) -> bool:
        """Whether a router names a service of the HTTP provider."""
        return any(_has_provider(router, HTTP_PROVIDER) for router in self.routers.values())

    @property
    def routes_to_tasks(self) -> bool:
        """Whether Traefik polls for the tasks, and sends requests straight to them."""
        return self.uses_http_provider or not self.has_lbswarm

    def _setting(self, name: str) -> str:
        return self.values.get(f"swarm.{name}") or self.values.get(f"docker.{name}", "")

    def _group(self, prefix: str) -> dict[str, Options]:
        groups: dict[str, dict[str, str]] = {}
        for key, value in self.values.items():
            if key.startswith(prefix):
                name, _, option = key.removeprefix(prefix).partition(".")
                groups.setdefault(name, {})[option] = value
        return {**groups}


def traefik_labels(labels: Mapping[str, str]) -> TraefikLabels | None:
    """Return Traefik's labels; None if a service has none that send requests to it."""
    values = {
        key[len(_PREFIX) :].lower(): value
        for key, value in labels.items()
        if key[: len(_PREFIX)].lower() == _PREFIX
    }
    if not values or values.get("enable", "").lower() in _FALSE:
        return None
    traefik = TraefikLabels(values)
    # Traefik's own service has routers for its dashboard, and a port at which nothing listens.
    routers = traefik.routers.values()
    is_dashboard = routers and all(_has_provider(router, "@internal") for router in routers)
    return None if is_dashboard else traefik


def port_of(service: Options) -> int:
    """Return the port in the labels of one of Traefik's services; 0 without a valid one."""
    text = service.get(PORT_OPTION, "")
    return int(text) if re.fullmatch("[0-9]{1,5}", text) and int(text) <= _MAX_PORT else 0


def polled_port(labels: Mapping[str, str]) -> int:
    """Return the first port to which Traefik sends requests straight to tasks; 0 for none."""
    traefik = traefik_labels(labels)
    if traefik is None or not traefik.routes_to_tasks:
        return 0
    return next(filter(None, map(port_of, traefik.services.values())), 0)


def is_true(text: str) -> bool:
    """Return whether Traefik reads a value as true."""
    return text.lower() in _TRUE


def _has_provider(router: Options, provider: str) -> bool:
    return router.get("service", "").endswith(provider)
