"""A model cluster whose stack has volumes to move."""

from __future__ import annotations

import pytest

from manager.data.moves.start import move_volumes
from skep.api.types.data.volume_operations import MoveRequest
from skep.api.types.tasks import TaskState
from tests.stateful.cluster import NODES
from tests.stateful.data.cluster import DataCluster
from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.stacks.harness import Shop, stack

PG, LOGS = volume("pg"), volume("logs", "/logs")


class MoveShop(Shop, DataCluster):
    """old: the node of the volume pg after the deploy. new: another node."""

    def launch(self, *services, **options):
        self.deploy(stack(*(services or [app("db", PG)])), **options)
        self.wait(3)
        (self.old,) = self.list_nodes()
        self.new = next(node_id for node_id in NODES if node_id != self.old)

    def list_nodes(self, name="db"):
        tasks = self.view.tasks.by(service=self.get(name).id)
        return [task.node_id for task in tasks if task.status.State is TaskState.RUNNING]

    def list_volumes(self, node_id):
        return sorted(name.replace(self.id[:8], "ID") for name in self.agents[node_id].files)

    def move(self, *names):
        request = MoveRequest(Volumes=[*names] or ["pg"], Node=self.new)
        moves = self.call(move_volumes(self.env, request))
        self.id = moves[0].ID
        return [move.ID for move in moves]

    @property
    def operation(self):
        return self.view.volume_operations.require(self.id)

    def wait_for(self, phase):
        for _ in range(20_000):
            if self.operation.phase is phase:
                return
            assert self.operation.is_active, self.operation.message
            self.wait(0.05)
        raise AssertionError(self.operation)


@pytest.fixture
def shop():
    shop = MoveShop()
    yield shop
    assert shop.model.violations == []
    assert [error for agent in shop.agents.values() for error in agent.errors] == []
    shop.close()
