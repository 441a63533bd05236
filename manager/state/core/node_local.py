"""Predefined networks that exist locally on every node; tasks on them need no allocation.

They are not stored; their names serve as ids.
"""

from __future__ import annotations

from collections.abc import Mapping

from manager.state.objects.network import Network
from skep.api.types.cluster_networks import NetworkSpec
from skep.api.types.objects import Driver

PREDEFINED_LABEL = "com.docker.swarm.predefined"
"""Tells agents to use the node's own network of this name."""
NODE_LOCAL_DRIVERS = frozenset(("bridge", "host", "ipvlan", "macvlan"))


def _build_network(name: str, driver: str) -> Network:
    return Network(
        id=name,
        spec=NetworkSpec(
            Name=name,
            Labels={PREDEFINED_LABEL: "true"},
            DriverConfiguration=Driver(Name=driver),
            Scope="local",
        ),
        driver_state=Driver(Name=driver),
    )


NODE_LOCAL_NETWORKS: Mapping[str, Network] = {
    "bridge": _build_network("bridge", "bridge"),
    "host": _build_network("host", "host"),
    "none": _build_network("none", "null"),
}
