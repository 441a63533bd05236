"""Node-local networks, such as the predefined bridge, host and none.

The Docker CLI resolves a network's name to its id on the node that it is connected to. A predefined
network has the same id on every node, so managers recognize it whichever node runs the tasks.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping

from skep.api.types.cluster_networks import NetworkSpec

PREDEFINED_NETWORK_IDS: Mapping[str, str] = {
    name: hashlib.sha256(f"node network {name}".encode()).hexdigest()
    for name in ("bridge", "host", "none")
}
"""Maps each network's name to its id."""

NETWORK_DRIVERS_LABEL = "internal.skep.network-drivers"
"""A task label with a space-separated list of the non-overlay network drivers that it needs."""

_NAMES_BY_ID = {network_id: name for name, network_id in PREDEFINED_NETWORK_IDS.items()}


def find_predefined_network(ref: str) -> str | None:
    """Return the name of the predefined network with this name or id; None if there is none."""
    return ref if ref in PREDEFINED_NETWORK_IDS else _NAMES_BY_ID.get(ref)


def is_node_local(spec: NetworkSpec) -> bool:
    """Return whether a swarm network is node-local, which is the case unless it is an overlay."""
    driver = spec.DriverConfiguration
    return (
        driver is not None and driver.Name.lower() not in {"", "overlay"} and spec.Scope != "local"
    )
