"""Manage the probe sockets on the node's overlay tunnels, and list the paths to probe."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import NamedTuple

import structlog

from engine.networks.record import NetworkRecord
from engine.overlay.core.esp import MARK
from engine.overlay.encryption import is_encrypted
from engine.overlay.env import OverlayEnv
from engine.overlay.namespace import get_network_state, list_overlay_networks
from engine.overlay.path_mtu import get_inner_mtu
from engine.overlay.state import NetworkState
from engine.paths.core.frames import build_probe, parse_source_mac, parse_token
from engine.paths.core.path import Probe
from engine.paths.core.routes import PathKey, PathSpec, ProbedNetwork, list_paths
from engine.paths.sockets import TunnelSockets
from skep.api.errors import SkepError

log = structlog.get_logger(__name__)

# Warn only after repeated failures: sockets cannot be opened during a network's removal or repair.
_FAILURES_TO_WARN = 3


class _OpenNetwork(NamedTuple):
    record: NetworkRecord
    state: NetworkState
    version: int
    mtu: int


class ProbedNetworks:
    """Tracks the networks that have tunnels and peers, skipping any whose sockets fail to open."""

    def __init__(self, env: OverlayEnv, sockets: TunnelSockets) -> None:
        self._env = env
        self._sockets = sockets
        self._networks: dict[str, _OpenNetwork] = {}
        self._lost_tunnel_networks: set[str] = set()
        self._failures: Counter[str] = Counter()

    @property
    def member_count(self) -> int:
        """The number of endpoints on all networks, which determines the cost of `refresh`."""
        return sum(len(network.state.members) for network in self._networks.values())

    @property
    def has_lost_tunnel(self) -> bool:
        """Whether a probe could not be sent, because its tunnel is gone."""
        return bool(self._lost_tunnel_networks)

    async def refresh(self) -> dict[PathKey, PathSpec] | None:
        """Open and close sockets as needed; return the paths if any network has changed."""
        env, sockets = self._env, self._sockets
        records = {
            record.id: record
            for record in list_overlay_networks(env)
            if _has_tunnels_to_peers(get_network_state(env, record))
        }
        mtus = {
            id_: sockets.read_mtu(id_, _list_vnis(records[id_]))
            for id_ in (sockets.network_ids & records.keys()) - self._lost_tunnel_networks
        }
        self._lost_tunnel_networks.clear()
        await sockets.close(id_ for id_ in sockets.network_ids if not mtus.get(id_))
        self._failures = Counter({id_: self._failures[id_] for id_ in records})
        for id_ in records.keys() - sockets.network_ids:
            mtus[id_] = await self._open(records[id_])
        networks = {
            id_: _OpenNetwork(
                record, state, state.version, min(_get_probe_mtu(env, record), mtus[id_])
            )
            for id_, record in records.items()
            if mtus[id_] and (state := env.state.find(id_)) is not None
        }
        if networks == self._networks:
            return None
        self._networks = networks
        return list_paths(env.state.node_id, map(_to_probed_network, networks.values()))

    def send(self, probes: Iterable[tuple[int, Probe]]) -> None:
        """Send probes with their tokens."""
        for token, (route, kind, size_bytes) in probes:
            vni = self._find_vni(route.network_id, route.responder[0])
            frame = build_probe(route, kind, size_bytes, token)
            if vni and not self._sockets.send(route.network_id, vni, frame):
                self._lost_tunnel_networks.add(route.network_id)

    def receive(self) -> tuple[Iterable[int], set[PathKey]]:
        """Return the tokens of probe replies, and the paths on which client traffic was seen."""
        probe_replies, traffic_samples = self._sockets.receive()
        senders = {(network_id, parse_source_mac(frame)) for network_id, frame in traffic_samples}
        return map(parse_token, probe_replies), set(self._find_paths(senders))

    def _find_vni(self, network_id: str, address: str) -> int | None:
        if (network := self._networks.get(network_id)) is None:
            return None
        first, *others = network.state.tunnels
        return network.state.peers.find_vni(address) if others else first.vni

    def _find_paths(self, senders: Iterable[tuple[str, str]]) -> Iterator[PathKey]:
        for network_id, mac in senders:
            network = self._networks.get(network_id)
            if network is not None and (address := network.state.peers.find_node(mac)):
                yield PathKey(address, is_encrypted(network.record))

    async def _open(self, record: NetworkRecord) -> int:
        """Open a network's sockets, and return its tunnels' MTU; 0 after a failure."""
        # Set `SO_MARK` on the sockets, because probes bypass the nftables bridge table that marks
        # frames for encryption.
        mark = MARK if is_encrypted(record) else 0
        try:
            await self._sockets.open(
                record.id, self._env.namespaces.path(record.id), _list_vnis(record), mark
            )
        except SkepError as error:
            self._failures[record.id] += 1
            if self._failures[record.id] == _FAILURES_TO_WARN:
                log.warning("paths.not_probed", network=record.name, error=error.message)
            return 0
        del self._failures[record.id]
        return self._sockets.read_mtu(record.id, _list_vnis(record))


def _get_probe_mtu(env: OverlayEnv, record: NetworkRecord) -> int:
    """Return the size of a network's large probes. Larger ones would not fit into WireGuard."""
    addressing, wireguard_mtu = env.state.addressing, env.state.wireguard_mtu
    if not addressing.phase.carries_traffic or not wireguard_mtu:
        return record.mtu
    return min(record.mtu, get_inner_mtu(env, record, wireguard_mtu))


def _has_tunnels_to_peers(state: NetworkState) -> bool:
    return state.is_open and state.peers.has_nodes


def _list_vnis(record: NetworkRecord) -> list[int]:
    assert record.overlay is not None
    return [tunnel.vni for tunnel in record.overlay.tunnels]


def _to_probed_network(network: _OpenNetwork) -> ProbedNetwork:
    record, state = network.record, network.state
    assert record.overlay is not None
    return ProbedNetwork(
        id=record.id,
        port=record.overlay.port,
        mtu=network.mtu,
        is_encrypted=is_encrypted(record),
        members=state.members,
        target_ids={id_ for service in state.services.values() for id_ in service.targets},
        direct_addresses=state.map_direct_addresses(),
    )
