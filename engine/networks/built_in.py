"""Register the built-in drivers of local networks."""

from __future__ import annotations

from engine.networks.bridge import BridgeDriver
from engine.networks.env import NetworksEnv
from engine.networks.host_and_none import (
    HostNetworkChangeRefused,
    NoEndpointDriver,
    NoneNetworkConflict,
)
from engine.networks.macvlan import SubinterfaceDriver
from engine.ports.flows import TrackedFlows


def add_builtin_drivers(env: NetworksEnv, flows: TrackedFlows) -> None:
    """Register the bridge, macvlan, ipvlan, host and null drivers."""
    env.drivers.add("bridge", BridgeDriver(env, flows))
    env.drivers.add("macvlan", SubinterfaceDriver(env, "macvlan"))
    env.drivers.add("ipvlan", SubinterfaceDriver(env, "ipvlan"))
    env.drivers.add("host", NoEndpointDriver(HostNetworkChangeRefused))
    env.drivers.add("null", NoEndpointDriver(NoneNetworkConflict))
