"""Read the swarm's `skep.gateway.*` labels, and find the settings that have no effect."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from manager.gateway.core.ca_labels import get_swarm_labels
from manager.state.core.query import View
from skep.api.labels.table.http import HTTP_HOST
from skep.api.labels.table.listeners import (
    GATEWAY_DEFAULT_HOST,
    GATEWAY_HEALTH_PATH,
    GATEWAY_HTTPS_PORT,
    GATEWAY_PROXY_PROTOCOL,
)
from skep.api.types.networking.gateway import ListenerSettings


def read_listener_settings(labels: Mapping[str, str]) -> ListenerSettings:
    """Return the settings in the swarm's labels."""
    return ListenerSettings(
        balancers=GATEWAY_PROXY_PROTOCOL.read(labels),
        default_host=GATEWAY_DEFAULT_HOST.read(labels),
        health_path=GATEWAY_HEALTH_PATH.read(labels),
        https_port=GATEWAY_HTTPS_PORT.read(labels),
    )


def iter_default_host_problems(view: View) -> Iterator[str]:
    """Yield a problem if no service has the default host."""
    name = GATEWAY_DEFAULT_HOST.read(get_swarm_labels(view.unfiltered))
    if name and not view.unfiltered.services.by(host=name):
        yield (
            f"unknown host names are not served, because no service has the name in the swarm's "
            f"label {GATEWAY_DEFAULT_HOST}: add it to a service's {HTTP_HOST}, or clear the label"
        )
