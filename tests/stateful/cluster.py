"""A simulated cluster: a leader, its agents, and the faults that they can suffer."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Coroutine
from types import SimpleNamespace
from typing import Any, TypeVar
from unittest import mock

from msgspec.structs import replace

from manager.networks.operations import add_network, new_ingress_network
from manager.routing.env import ClusterEnv
from manager.state.core.migrate import SCHEMA
from manager.state.core.query import View
from manager.state.core.tables import TABLES
from manager.state.objects.service import Service
from manager.swarm.update import set_level
from skep.api.compatibility import NEWEST_LEVEL
from skep.api.types.resources import ResourceObject
from tests.stateful.agent import Agent
from tests.stateful.disruptions import Disruptions
from tests.stateful.leader import Leader
from tests.stateful.virtual_time import VirtualLoop

T = TypeVar("T")

NODES = ("w1", "w2", "w3")


class Cluster:
    """Runs only during `call` and `wait`. crashing_images: their tasks fail after a second."""

    def __init__(self, node_resources: ResourceObject | None = None) -> None:
        # Ids decide the order of objects, so an example must get the same ones when it is replayed.
        self._ids = mock.patch(
            "skep.api.ids.secrets", SimpleNamespace(token_bytes=random.Random(0).randbytes)
        )
        self._ids.start()
        self.clock = VirtualLoop()
        self.leader = Leader(self.clock)
        self.disruptions = Disruptions(self.view)
        self.crashing_images: set[str] = set()
        self.agents = {name: Agent(name, self.crashing_images.__contains__) for name in NODES}
        for agent in self.agents.values():
            agent.resources = node_resources or agent.resources
        self.call(self._bootstrap())
        self.wait(0.1)

    @property
    def env(self) -> ClusterEnv:
        """The environment for the manager's operations."""
        return self.leader.env

    @property
    def view(self) -> View:
        """The cluster's present state."""
        return self.leader.store.view()

    @property
    def services(self) -> list[Service]:
        """The services that users see, by name."""
        visible = (service for service in self.view.services if not service.is_removed)
        return sorted(visible, key=lambda service: service.spec.Name)

    def call(self, operation: Coroutine[Any, Any, T]) -> T:
        """Run an operation, and then everything else that needs no time."""
        try:
            return self.clock.run_until_complete(operation)
        finally:
            self.clock.run_until_idle()
            self.leader.check()
            for agent in self.agents.values():
                agent.check()

    def wait(self, seconds: float) -> None:
        """Let time pass."""
        self.call(self.clock.sleep(seconds))

    def replace_leader(self, after_s: float, *, from_snapshot: bool) -> None:
        """Stop the leader; after some time, another manager leads with the replicated state."""
        for agent in self.agents.values():
            agent.disconnect()
        self.call(self.leader.stop())
        if from_snapshot:
            self.leader.take_snapshot()
        self.wait(after_s)
        before, self.leader = self.view, self.leader.successor()
        for table in TABLES.values():
            assert [*self.view.rows(table)] == [*before.rows(table)]
        self.call(self._lead())

    def cut_off(self, node_id: str, *, loses_power: bool) -> None:
        """Make a node unreachable. Its containers keep running, unless it loses power."""
        agent = self.agents[node_id]
        agent.is_cut_off = True
        agent.disconnect()
        if loses_power:
            agent.kill_all()

    def reconnect(self, node_id: str) -> None:
        """Bring a node back, if it was cut off."""
        agent = self.agents[node_id]
        if agent.is_cut_off:
            agent.is_cut_off = False
            agent.connect(self.leader)

    def close(self) -> None:
        """Cancel all asyncio tasks, and close the event loop."""
        while tasks := asyncio.all_tasks(self.clock):
            for task in tasks:
                task.cancel()
            self.clock.run_until_complete(asyncio.gather(*tasks, return_exceptions=True))
        self.clock.run_until_complete(self.clock.shutdown_asyncgens())
        self.clock.close()
        self._ids.stop()

    async def _bootstrap(self) -> None:
        await self.leader.populate(workers=len(NODES))
        if self.view.schema == SCHEMA:  # otherwise it stands for a cluster of an earlier release
            await set_level(self.env, NEWEST_LEVEL)
        await self.leader.store.update(lambda tx: add_network(tx, new_ingress_network()))
        await self.leader.change_node(
            "m1", lambda node: replace(node, spec=replace(node.spec, Availability="drain"))
        )
        await self._lead()

    async def _lead(self) -> None:
        self.leader.log.on_commit = lambda: self.disruptions.record(self.view)
        self.leader.lead()
        self.elected_ns = self.clock.now_ns()
        for agent in self.agents.values():
            agent.connect(self.leader)
