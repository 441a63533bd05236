"""The environment of operations on networks and sandboxes."""

from __future__ import annotations

from dataclasses import dataclass, field

from engine.events.bus import EventBus
from engine.networks.drivers import Drivers
from engine.networks.pending_repairs import PendingRepairs
from engine.networks.ports.flows import TrackedFlows
from engine.networks.ports.network import Firewall, Links, NameServers, PortReservations
from engine.networks.store import NetworkStore
from engine.settings import LiveSettings


@dataclass(frozen=True, slots=True)
class NetworksEnv:
    """The dependencies of network operations.

    Drivers are registered after construction, because they take the env as an argument.
    """

    settings: LiveSettings
    store: NetworkStore
    links: Links
    firewall: Firewall
    reservations: PortReservations
    events: EventBus
    name_servers: NameServers
    flows: TrackedFlows
    drivers: Drivers = field(default_factory=Drivers)
    pending_repairs: PendingRepairs = field(default_factory=PendingRepairs)
