"""Publish the `connect` and `disconnect` events of networks."""

from __future__ import annotations

from engine.networks.env import NetworksEnv
from engine.networks.record import EndpointRecord
from engine.networks.sandbox import GATEWAY_SANDBOX


def publish_event(
    env: NetworksEnv, action: str, endpoint: EndpointRecord, container_id: str
) -> None:
    """Publish an event about a container's endpoint. The HTTP gateway's sandbox is skipped."""
    if container_id == GATEWAY_SANDBOX:
        return
    network = env.store.find(endpoint.network_id)
    name, driver, owner = endpoint.network_name, "bridge", ""
    if network is not None:
        name, driver, owner = network.name, network.driver, network.stack
    attributes = {"container": container_id, "name": name, "type": driver}
    env.events.publish("network", action, endpoint.network_id, attributes, owner=owner)
