"""The environment of overlay network operations."""

from __future__ import annotations

from dataclasses import dataclass

from engine.networks.env import NetworksEnv
from engine.networks.ports.flows import TrackedFlows
from engine.networks.ports.network import Firewall, Links, NameServers, PortReservations
from engine.networks.store import NetworkStore
from engine.overlay.ports.overlay import Encryption, HealthPorts, NftRunner, OverlayNamespaces
from engine.overlay.state import OverlayState
from engine.settings import LiveSettings


@dataclass(frozen=True, slots=True)
class OverlayEnv:
    """The dependencies of overlay operations.

    `networks` is only passed on to the operations of `engine.networks`. The fields from
    `settings` to `name_servers`, and `flows`, refer to the same objects as those of `networks`.
    """

    networks: NetworksEnv
    settings: LiveSettings
    store: NetworkStore
    links: Links
    firewall: Firewall
    reservations: PortReservations
    name_servers: NameServers
    namespaces: OverlayNamespaces
    nft: NftRunner
    flows: TrackedFlows
    encryption: Encryption
    state: OverlayState
    health: HealthPorts
