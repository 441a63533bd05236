"""A swarm node with the real hooks of its features, on fakes."""

from __future__ import annotations

import asyncio

from agent.access import feature as access
from agent.access.replica import AccessReplica
from agent.api_port import feature as api_port
from agent.cluster_settings import feature as cluster_settings
from agent.health import feature as health
from agent.health.monitor import HealthMonitor
from agent.overlay import feature as overlay
from agent.stats import feature as stats
from agent.swarm.core.node_state import Boot
from agent.swarm.node import SwarmNode
from agent.swarm.node_env import NodeEnv
from agent.tasks import feature as tasks
from agent.tunnel import feature as tunnel
from agent.wireguard import feature as wireguard
from skep.api.types.cluster_networks import HostNetworks
from skep.process.components import Components
from skep.process.supervisor import LoopSupervisor
from skep.process.tasks import wait_forever
from tests.fakes.clock import FakeClock
from tests.fakes.counters import idle_sampler, idle_traffic_sampler
from tests.fakes.overlay_plane import idle_overlays
from tests.fakes.relays import FakeRelays
from tests.fakes.wireguard_device import idle_wireguard
from tests.fakes.workers import idle_worker
from tests.unit.agent.api_port.harness import create_port


async def no_host_networks() -> HostNetworks:
    """Return the networks of a machine that has none."""
    return HostNetworks()


async def _accept(_value) -> bool:
    return True


def create_node(
    state, *, clock=None, replica=None, set_trust_policy=_accept, change_hooks=list, **env
) -> SwarmNode:
    """Return a node without tasks or networks. `env` has the other fields of its `NodeEnv`."""
    clock = clock or FakeClock()
    defaults = {
        "relays": FakeRelays(),
        "random": lambda: 0.0,
        "supervisor": LoopSupervisor(clock),
        "host_networks": no_host_networks,
        "follow_events": wait_forever,
        "on_failure": lambda _reason: None,
        "on_refusal": lambda: None,
        "boot": Boot(),
        "list_addresses": lambda: asyncio.sleep(0, frozenset({state.local})),
    }
    node = SwarmNode(NodeEnv(clock=clock, **defaults | env), state)
    components, worker, sync = Components(), idle_worker(clock), idle_wireguard(clock)
    monitor = components.add(HealthMonitor(clock))
    monitor.add_problem_source("the node", node.list_problems)
    hooks = [
        access.build_hooks(replica or AccessReplica(), node.writes),
        health.build_hooks(monitor, clock),
        api_port.build_hooks(create_port()),
        cluster_settings.build_hooks(set_trust_policy, lambda _: asyncio.sleep(0), node.writes),
        wireguard.build_hooks(sync),
        overlay.build_hooks(idle_overlays(clock), sync, lambda _message: None),
        tasks.build_hooks(worker),
        tunnel.build_hooks(lambda _address: wait_forever(), worker.log_publisher),
        stats.build_hooks(idle_sampler(clock), idle_traffic_sampler(clock), clock),
    ]
    node.set_features(change_hooks(hooks), components)
    return node
