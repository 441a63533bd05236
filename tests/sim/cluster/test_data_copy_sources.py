"""A data copy gives way to the work of its source, and notices when that replaces the data."""

import asyncio

import pytest

from agent.data.commands import CommandFailed
from skep.api.errors import Unavailable
from skep.api.types.data.volume_steps import STAGING_PREFIX
from tests.fakes.records import FakeRecords
from tests.sim.cluster.data_copies import CLEANED, CopiedStack, build_services
from tests.sim.cluster.harness import simulated
from tests.sim.cluster.world import wait_until
from tests.stateful.data.steps import Steps

pytestmark = pytest.mark.slow


class SlowSteps:
    """Delays the steps of one handler on all nodes, and counts them."""

    def __init__(self, monkeypatch, name):
        self.delay_s, self.error = 30, None
        self.started = self.running = self.most_at_once = 0
        handler = getattr(Steps, name)

        async def take(steps, step):
            self.started += 1
            self.running += 1
            self.most_at_once = max(self.most_at_once, self.running)
            try:
                await asyncio.sleep(self.delay_s)
                if self.error:
                    raise self.error
                return await handler(steps, step)
            finally:
                self.running -= 1

        monkeypatch.setattr(Steps, name, take)


@pytest.fixture
def dumps(monkeypatch):
    return SlowSteps(monkeypatch, "_stage_dump")


@pytest.fixture
def passes(monkeypatch):
    return SlowSteps(monkeypatch, "_copy")


async def migrate(cluster, image="migrate:2"):
    services = build_services("staging")
    services[2]["TaskTemplate"]["ContainerSpec"] |= {"Image": image, "Args": ["sleep", "8"]}
    body = {"Spec": {"Name": "staging", "Services": services}}
    await cluster.request("POST", "/stacks/staging/deploy", body)


async def back_up(cluster):
    repository = b"RESTIC_REPOSITORY=/backups\nRESTIC_PASSWORD=password\n"
    await cluster.request("POST", "/secrets/create", {"Name": "backups", "Data": repository})
    db = await cluster.request("GET", "/services/staging_db")
    db["Spec"]["Labels"] |= {"skep.backup.repository": "backups", "skep.backup.trial": "off"}
    target = f"/services/staging_db/update?version={db['Version']['Index']}"
    await cluster.request("POST", target, db["Spec"])
    await cluster.request("POST", "/cluster/volume-backups", {"Volumes": ["staging_rows"]})


async def move(cluster):
    other = next(m for m in cluster.machines if "staging_rows" not in m.engine.volumes)
    body = {"Volumes": ["staging_rows"], "Node": other.name}
    await cluster.request("POST", "/cluster/volume-moves", body)


@pytest.mark.parametrize("work", [migrate, back_up, move])
@simulated(1, 1)
async def test_dump_ends_for_the_work_of_its_source_and_starts_again(cluster, dumps, work):
    stack = await CopiedStack(cluster).install()
    await stack.start()
    assert await wait_until(lambda: dumps.running, 30)

    await work(cluster)

    assert await wait_until(lambda: not dumps.running or dumps.started > 1, 15)
    assert await stack.settle() == ""
    assert (stack.read_volumes(), dumps.started) == (CLEANED, 2)


@simulated(1)
async def test_copy_that_is_always_interrupted_fails(cluster, dumps):
    stack = await CopiedStack(cluster).install()
    dumps.delay_s = 100
    await stack.start()

    for number in range(2, 7):
        assert await wait_until(lambda: dumps.running, 30)
        await migrate(cluster, f"migrate:{number}")
        assert await stack.settle("staging") == ""

    assert "staging has interrupted it 5 times" in await stack.settle()


@simulated(1)
async def test_copies_of_one_database_take_turns(cluster, dumps):
    stack = await CopiedStack(cluster).install()

    for name in "abc":
        spec = {"Name": name, "Services": build_services(name, cleaner="")}
        body = {"Spec": spec, "DataFrom": "staging", "CleanWith": []}
        await cluster.request("POST", f"/stacks/{name}/deploy", body)

    assert [await stack.settle(name) for name in "abc"] == [""] * 3
    assert (dumps.started, dumps.most_at_once) == (3, 1)


@simulated(1, 1)
async def test_dump_leaves_the_disk_of_its_source_before_the_load(cluster):
    stack = await CopiedStack(cluster).install(node="m1")
    stack.load_s = 100

    await stack.start(node="w1")

    assert await wait_until(cluster["w1"].engine.list_running, 30)
    assert [name for name in cluster["m1"].engine.volumes if name.startswith(STAGING_PREFIX)] == []


@simulated(1, 1)
async def test_dump_that_cannot_be_fetched_is_not_repeated(cluster, dumps, passes):
    stack = await CopiedStack(cluster).install(node="m1")
    dumps.delay_s, passes.error = 150, Unavailable("the port is closed")

    assert "the port is closed" in await stack.deploy(node="w1")

    assert dumps.started == 1


@simulated(1)
async def test_copy_of_files_fails_once_they_could_be_deleted(cluster, passes):
    stack = await CopiedStack(cluster).install()
    await stack.start()
    assert await wait_until(lambda: passes.running, 30)

    await cluster.request("DELETE", "/services/staging_web")

    assert "staging no longer mounts staging_files" in await stack.settle()


@pytest.mark.parametrize("stacks", [["staging"], ["staging", "pr"]])
@simulated(1)
async def test_output_of_a_failed_dump_stays_in_the_scope_of_its_source(cluster, dumps, stacks):
    await cluster["m1"].daemon.access.load(FakeRecords())
    scope = {"Name": "a", "Stacks": stacks, "Managers": True}
    await cluster.request("POST", "/cluster/access", {"Scopes": [scope]})
    stack = await CopiedStack(cluster).install()
    dumps.error = CommandFailed("the dump command exited with code 1", ["password hunter2"])

    assert "exited with code 1" in await stack.deploy()

    assert ("hunter2" in str(await cluster.request("GET", "/stacks/pr"))) == ("pr" in stacks)
