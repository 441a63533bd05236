"""Events of containers on networks."""

from __future__ import annotations

from engine.networks.env import NetworksEnv
from engine.networks.record import EndpointRecord
from engine.networks.sandbox import GATEWAY_SANDBOX


def tell(env: NetworksEnv, action: str, endpoint: EndpointRecord, container_id: str) -> None:
    """Publish that a container was connected to or disconnected from a network."""
    if container_id == GATEWAY_SANDBOX:
        return
    network = env.store.find(endpoint.network_id)
    name, kind = endpoint.network_name, "bridge"
    if network is not None:
        name, kind = network.name, network.driver
    attributes = {"container": container_id, "name": name, "type": kind}
    env.events.publish("network", action, endpoint.network_id, attributes)
