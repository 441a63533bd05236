"""Keep the node's bridge subnets from overlapping swarm subnets and other nodes' addresses."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from engine.networks.dns_names import GWBRIDGE
from engine.networks.env import NetworksEnv
from engine.networks.record import NetworkRecord
from skep.api.addresses import overlaps
from skep.api.subnet_choice import contains
from skep.api.types.monitoring.node_health import NodeProblem


class BridgeSubnets:
    """Passes the swarm's address ranges to the engine, and finds bridges that overlap node IPs."""

    def __init__(self, env: NetworksEnv) -> None:
        self._store = env.store
        self._node_blocks: Sequence[str] = ()
        self._own_address = ""

    def set_ranges(
        self, pools: Sequence[str], node_blocks: Sequence[str], own_address: str
    ) -> None:
        """Set the ranges that new bridge networks must avoid.

        `pools` are the swarm's address pools, and `node_blocks` are the CIDR blocks that contain
        the nodes' addresses.
        """
        self._store.avoided_subnets[:] = [*pools, *node_blocks]
        self._node_blocks, self._own_address = node_blocks, own_address

    def list_problems(self) -> list[NodeProblem]:
        """Return a problem for each bridge whose subnet contains another node's address."""
        return [*find_bridge_conflicts(self._store.all(), self._node_blocks, self._own_address)]


def find_bridge_conflicts(
    networks: Sequence[NetworkRecord], node_blocks: Sequence[str], own_address: str
) -> Iterator[NodeProblem]:
    """Yield a problem for each bridge whose subnet contains a CIDR block of node addresses."""
    for network in networks:
        for record in network.subnets if network.driver == "bridge" else ():
            if not overlaps(record.subnet, node_blocks):
                continue
            block = next((block for block in node_blocks if contains(record.subnet, block)), "")
            # If this node advertises the bridge's address, the other nodes are containers on it.
            if block and record.gateway != own_address:
                yield NodeProblem(
                    reason="bridge-hides-nodes",
                    message=f"the subnet {record.subnet} of its network {network.name} contains "
                    f"other nodes ({block}), so its containers cannot reach the machines there: "
                    + _describe_remedy(network),
                    is_error=False,
                )


def _describe_remedy(network: NetworkRecord) -> str:
    if network.name == "bridge":
        return 'set "bip" in daemon.json to another subnet, stop its containers, restart the daemon'
    if network.name == GWBRIDGE:
        return (
            f"drain the node, remove the network ingress, run `docker network rm {GWBRIDGE}` "
            "there, and create ingress again"
        )
    return "remove that network, and create it again without --subnet"
