"""Node-local networks, such as the predefined bridge, host and none.

The Docker CLI replaces a network's name with its id on the node that it is connected to. Fixed ids
let managers recognize a predefined network, whichever node runs the tasks.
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
"""Set on a task: the drivers that its node needs, other than overlay, separated by spaces."""

_NAMES_BY_ID = {network_id: name for name, network_id in PREDEFINED_NETWORK_IDS.items()}


def find_predefined_network(ref: str) -> str | None:
    """Return the name of the predefined network with this name or id; None if there is none."""
    return ref if ref in PREDEFINED_NETWORK_IDS else _NAMES_BY_ID.get(ref)


def is_node_local(spec: NetworkSpec) -> bool:
    """Return whether each node creates its own instance of a swarm network: all but overlays."""
    driver = spec.DriverConfiguration
    return (
        driver is not None and driver.Name.lower() not in {"", "overlay"} and spec.Scope != "local"
    )
