"""Parse a service's Traefik labels as Traefik's Swarm provider does, with case-insensitive keys."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, TypeAlias

from msgspec import Struct

Options: TypeAlias = Mapping[str, str]
"""The labels of one router or service, keyed by their suffix, such as `rule` or `tls.options`."""

PORT_OPTION: Final = "loadbalancer.server.port"
HTTP_PROVIDER: Final = "@http"

_PREFIX: Final = "traefik."
_TRUE: Final = frozenset({"1", "t", "true"})
_FALSE: Final = frozenset({"0", "f", "false"})
_MAX_PORT: Final = 65535


class TraefikLabels(Struct, frozen=True):
    """The Traefik labels of a service. Keys are lowercased and stripped of `traefik.`."""

    values: Mapping[str, str]

    @property
    def has_lbswarm(self) -> bool:
        """Whether `lbswarm` is set, so that Traefik sends requests to the service's VIP."""
        return is_true(self._get_provider_option("lbswarm"))

    @property
    def lbswarm_label(self) -> str:
        """The `lbswarm` label's name. Traefik skips a service that mixes `docker.` and `swarm.`."""
        uses_docker_prefix = any(key.startswith("docker.") for key in self.values)
        return f"{_PREFIX}{'docker' if uses_docker_prefix else 'swarm'}.lbswarm"

    @property
    def network(self) -> str:
        """The name of the network on which Traefik reaches the service; "" for any."""
        return self._get_provider_option("network")

    @property
    def routers(self) -> dict[str, Options]:
        """The HTTP routers by name."""
        return self._group_by_name("http.routers.")

    @property
    def services(self) -> dict[str, Options]:
        """The HTTP services by name."""
        return self._group_by_name("http.services.")

    @property
    def uses_http_provider(self) -> bool:
        """Whether a router names a service of the HTTP provider."""
        return any(_has_provider(router, HTTP_PROVIDER) for router in self.routers.values())

    @property
    def routes_to_tasks(self) -> bool:
        """Whether Traefik polls for the tasks and sends requests directly to them."""
        return self.uses_http_provider or not self.has_lbswarm

    def _get_provider_option(self, name: str) -> str:
        return self.values.get(f"swarm.{name}") or self.values.get(f"docker.{name}", "")

    def _group_by_name(self, prefix: str) -> dict[str, Options]:
        groups: dict[str, dict[str, str]] = {}
        for key, value in self.values.items():
            if key.startswith(prefix):
                name, _, option = key.removeprefix(prefix).partition(".")
                groups.setdefault(name, {})[option] = value
        return {**groups}


def traefik_labels(labels: Mapping[str, str]) -> TraefikLabels | None:
    """Return a service's Traefik labels; None if Traefik routes no requests to the service."""
    values = {
        key[len(_PREFIX) :].lower(): value
        for key, value in labels.items()
        if key[: len(_PREFIX)].lower() == _PREFIX
    }
    if not values or values.get("enable", "").lower() in _FALSE:
        return None
    traefik = TraefikLabels(values)
    # The service that runs Traefik itself has only dashboard routers and a dummy port.
    routers = traefik.routers.values()
    is_dashboard = routers and all(_has_provider(router, "@internal") for router in routers)
    return None if is_dashboard else traefik


def get_server_port(service: Options) -> int:
    """Return the server port of a Traefik service; 0 if it is absent or invalid."""
    text = service.get(PORT_OPTION, "")
    return int(text) if re.fullmatch("[0-9]{1,5}", text) and int(text) <= _MAX_PORT else 0


def get_direct_task_port(labels: Mapping[str, str]) -> int:
    """Return the first port on which Traefik connects directly to tasks; 0 if there is none."""
    traefik = traefik_labels(labels)
    if traefik is None or not traefik.routes_to_tasks:
        return 0
    return next(filter(None, map(get_server_port, traefik.services.values())), 0)


def is_true(text: str) -> bool:
    """Return whether Traefik reads a value as true."""
    return text.lower() in _TRUE


def _has_provider(router: Options, provider: str) -> bool:
    return router.get("service", "").endswith(provider)
