"""The table of drivers for the networks of this machine."""

from __future__ import annotations

from engine.networks.bridge import BridgeDriver
from engine.networks.env import NetworksEnv
from engine.networks.host_and_none import BareDriver, HostNetwork, NoneNetwork
from engine.networks.macvlan import ChildDriver
from engine.ports.flows import TrackedFlows


def add_built_in(env: NetworksEnv, flows: TrackedFlows) -> None:
    """Add the drivers of bridge, macvlan, ipvlan, host and none."""
    env.drivers.add("bridge", BridgeDriver(env, flows))
    env.drivers.add("macvlan", ChildDriver(env, "macvlan"))
    env.drivers.add("ipvlan", ChildDriver(env, "ipvlan"))
    env.drivers.add("host", BareDriver(HostNetwork))
    env.drivers.add("null", BareDriver(NoneNetwork))
