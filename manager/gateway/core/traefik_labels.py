"""Traefik's labels on a service, read as its swarm provider reads them: keys in any case."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec import Struct

_PREFIX: Final = "traefik."
_TRUE: Final = frozenset({"1", "t", "true"})
_FALSE: Final = frozenset({"0", "f", "false"})


class TraefikLabels(Struct, frozen=True):
    """The labels of a service that Traefik routes to; keys in lower case, without `traefik.`."""

    values: Mapping[str, str]

    @property
    def has_lbswarm(self) -> bool:
        """Whether the swarm provider sends requests to the virtual address."""
        return self._setting("lbswarm").lower() in _TRUE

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
    def uses_http_provider(self) -> bool:
        """Whether a router names a service of the HTTP provider."""
        return any(
            key.startswith("http.routers.") and key.endswith(".service") and value.endswith("@http")
            for key, value in self.values.items()
        )

    def _setting(self, name: str) -> str:
        return self.values.get(f"swarm.{name}") or self.values.get(f"docker.{name}", "")


def traefik_labels(labels: Mapping[str, str]) -> TraefikLabels | None:
    """Return Traefik's labels; None if a service has none, or has `traefik.enable=false`."""
    values = {
        key[len(_PREFIX) :].lower(): value
        for key, value in labels.items()
        if key[: len(_PREFIX)].lower() == _PREFIX
    }
    if not values or values.get("enable", "").lower() in _FALSE:
        return None
    return TraefikLabels(values)
