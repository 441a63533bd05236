"""Choose the paths to probe, and the members between which the probes travel.

A *path* leads to another node, over either plaintext or encrypted tunnels. A *route* is one way to
probe it: from the address of a local member to a *responder*, a member on the peer. A member is an
endpoint on an overlay network, and a *target* is a member that receives a service's traffic.

A tunnel only carries frames between members that are known to both nodes. Tasks are known to every
node on their network. Ingress sandboxes and HTTP gateways are members too, but a node only learns
of remote ones once it runs a task on the network. The exception is its *probe partners*, the peers
that it probes even when there are no tasks: their sandboxes and gateways are always known to it.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from itertools import islice
from typing import Final, NamedTuple

from skep.api.addresses import get_ip_version
from skep.api.types.networking.gateway import gateway_id
from skep.api.types.networking.overlay import Member, probe_partner_id

# Probe from the oldest local tasks, because a peer whose daemon is down does not know newer tasks.
_MAX_SOURCE_TASKS: Final = 2


class PathKey(NamedTuple):
    """The peer's tunnel address, and whether the tunnels are encrypted."""

    address: str
    is_encrypted: bool


class Route(NamedTuple):
    """The source and responder addresses of a probe, with their network and its MTU."""

    network_id: str
    source: tuple[str, ...]
    responder: tuple[str, ...]
    mtu: int


@dataclass(frozen=True, slots=True, kw_only=True)
class ProbedNetwork:
    """A network with tunnels on this node. `members` are ordered oldest first.

    direct_addresses:  by node id, the machines' addresses if the tunnels are inside WireGuard.
    """

    id: str
    port: int
    mtu: int
    is_encrypted: bool
    members: Mapping[str, Member]
    target_ids: Collection[str]
    direct_addresses: Mapping[str, str] = field(default_factory=dict)


class _SharedNetwork(NamedTuple):
    network: ProbedNetwork
    peer_id: str
    local_tasks: list[Member]
    peer_targets: list[Member]


@dataclass
class PathSpec:
    """A path to probe, with the networks that it serves.

    direct_address:   the address of the peer's machine.
    has_own_address:  no other known node has that address, as nodes behind routers may.
    """

    local_node_id: str
    direct_address: str = ""
    has_own_address: bool = True
    shared_networks: list[_SharedNetwork] = field(default_factory=list)

    @property
    def node_id(self) -> str:
        """The peer's node id. A machine that rejoined the swarm temporarily has two ids."""
        return self.shared_networks[-1].peer_id

    @property
    def is_in_use(self) -> bool:
        """Whether this node may send connections to the peer."""
        return any(shared.peer_targets for shared in self.shared_networks)

    @property
    def port(self) -> int:
        """The tunnels' UDP port."""
        return self.shared_networks[0].network.port

    @property
    def network_ids(self) -> tuple[str, ...]:
        """The ids of the networks that the two nodes share."""
        return tuple(sorted({shared.network.id for shared in self.shared_networks}))

    @cached_property
    def routes(self) -> list[Route]:
        """All routes, sorted by descending MTU, with Skep's own sandboxes preferred over tasks."""
        ranked = [ranked for shared in self.shared_networks for ranked in self._list_routes(shared)]
        return [route for _, route in sorted(ranked, key=lambda pair: pair[0])]

    def _list_routes(self, shared: _SharedNetwork) -> Iterator[tuple[tuple[int, ...], Route]]:
        network, members = shared.network, shared.network.members
        source_ids = [
            self.local_node_id,
            *([gateway_id(self.local_node_id)] if shared.peer_targets else []),
        ]
        own_sandboxes = [members[id_] for id_ in source_ids if id_ in members]
        peer_ids = shared.peer_id, probe_partner_id(shared.peer_id), gateway_id(shared.peer_id)
        peer_sandboxes = {members[id_].addresses: None for id_ in peer_ids if id_ in members}
        responders = [*peer_sandboxes, *(target.addresses for target in shared.peer_targets)]
        for source_rank, source in enumerate([*own_sandboxes[:1], *shared.local_tasks]):
            families = set(map(get_ip_version, source.addresses))
            for rank, responder in enumerate(responders):
                if not families.isdisjoint(map(get_ip_version, responder)):
                    order = -network.mtu, responder not in peer_sandboxes, rank + source_rank
                    yield order, Route(network.id, source.addresses, responder, network.mtu)


def list_paths(local_node_id: str, networks: Iterable[ProbedNetwork]) -> dict[PathKey, PathSpec]:
    """Return the paths to the nodes with targets on these networks, and to the probe partners."""
    paths: dict[PathKey, PathSpec] = {}
    direct_addresses: dict[str, str] = {}
    for network in networks:
        direct_addresses |= network.direct_addresses
        local_tasks = list(islice(_iter_local_tasks(local_node_id, network), _MAX_SOURCE_TASKS))
        for (node_id, address), targets in _group_targets_by_peer(local_node_id, network).items():
            spec = paths.setdefault(PathKey(address, network.is_encrypted), PathSpec(local_node_id))
            spec.shared_networks.append(_SharedNetwork(network, node_id, local_tasks, targets))
    node_counts = Counter(direct_addresses.values())
    for key, spec in paths.items():
        spec.direct_address = direct_addresses.get(spec.node_id, key.address)
        spec.has_own_address = node_counts[spec.direct_address] <= 1
    return paths


def _iter_local_tasks(local_node_id: str, network: ProbedNetwork) -> Iterator[Member]:
    sandbox_ids = local_node_id, gateway_id(local_node_id)
    for member in network.members.values():
        if member.node_id == local_node_id and member.id not in sandbox_ids:
            yield member


def _group_targets_by_peer(
    local_node_id: str, network: ProbedNetwork
) -> dict[tuple[str, str], list[Member]]:
    """Return the targets by node id and address. A probe partner may have none."""
    peers: defaultdict[tuple[str, str], list[Member]] = defaultdict(list)
    partner_suffix = probe_partner_id("")
    for member in network.members.values():
        if member.node_id == local_node_id or not member.node_address:
            continue
        if member.id in network.target_ids:
            peers[member.node_id, member.node_address].append(member)
        elif member.id.endswith(partner_suffix):
            peers.setdefault((member.node_id, member.node_address), [])
    return peers
