"""`TaskRecordStore`: tasks.db, and the store of the simulation."""

from random import Random

import pytest

from agent.executor.task_storage import StoredRecords, TaskRecord
from agent.tasks.task_database import TaskDatabase
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.tasks import TaskState, TaskStatus
from tests.sim.cluster.disk import Disk, SimulatedTaskRecords

NETWORK = ClusterNetwork(ID="n")


def record(task_id, state=TaskState.ASSIGNED):
    return TaskRecord(AssignedTask(ID=task_id), TaskStatus(State=state))


@pytest.fixture(params=["real", "simulated"])
async def store(request, tmp_path):
    is_real = request.param == "real"
    store = (
        TaskDatabase(tmp_path / "tasks.db") if is_real else SimulatedTaskRecords(Disk(Random(1)))
    )
    yield store
    await store.close()


async def test_new_store_is_empty_and_writable(store):
    await store.probe_disk(needs_space=True)
    await store.probe_disk(needs_space=False)

    assert await store.load() == StoredRecords()


async def test_last_version_is_read_back_after_a_close(store):
    await store.put([record("a"), record("b")], [NETWORK])
    await store.put([record("a", TaskState.RUNNING)])
    await store.close()

    expected = {"a": record("a", TaskState.RUNNING), "b": record("b")}
    assert await store.load() == StoredRecords(expected, {"n": NETWORK})


async def test_removal_ignores_unknown_ids(store):
    await store.put([record("a"), record("b")], [NETWORK])

    await store.remove(["a", "unknown"], ["n", "unknown"])

    assert await store.load() == StoredRecords({"b": record("b")})
