"""Tasks and copies of images wait for the policy, which arrives on a stream of its own."""

import asyncio
from types import SimpleNamespace

import pytest

from agent.access import replica as replica_module
from agent.access.feature import build_hooks
from agent.executor.core.task_to_container import TaskContainer
from agent.images.keeper import ImageKeeper
from agent.tasks.engine_executor import EngineExecutor
from engine.access.tasks import select_task_images
from engine.overlay.state import OverlayState
from protos import calls
from skep.api.errors import Unavailable
from skep.api.types.auth.access import AccessPolicy, AccessScope
from skep.api.types.containers import ContainerCreateRequest
from skep.api.types.distribution.cluster_images import ImageGrant, KeepOrder, KeepOrders
from skep.process.tasks import cancel
from tests.fakes.clock import FakeClock
from tests.fakes.link import fake_link
from tests.fakes.node import Machine
from tests.fakes.records import FakeRecords
from tests.support.waiting import run_ready_tasks, until
from tests.unit.agent.access.harness import start, update
from tests.unit.engine.containers.lifecycle import boot_daemon

GRANT = ImageGrant(Repository="docker.io/library/web", Digest="sha256:" + "1" * 64, Owner="shop")
CONTAINER = TaskContainer("shop_web", ContainerCreateRequest(Image="busybox"), owner="shop")


class PolicyNode:
    """An engine with a replica. As its puller, it records the namespace of each pull."""

    def __init__(self, env):
        self.env, self.records, self.namespaces = env, FakeRecords(), []
        self.executor = EngineExecutor(env, OverlayState(), self)

    async def boot(self):
        self.replica = await start(self.records)
        self.env.scopes.set_source(self.replica)
        writes = SimpleNamespace(attempt=lambda write: write(), schedule=None)
        self.hooks = build_hooks(self.replica, writes)

    async def announce(self, *, has_policy=True):
        await self.hooks.on_settings(SimpleNamespace(has_access_policy=has_policy))

    async def register(self, *, has_policy=True):
        await self.announce(has_policy=has_policy)
        self.hooks.session_loops(fake_link({}))

    async def receive_policy(self, scope="shop"):
        await run_ready_tasks()
        policy = AccessPolicy(Scopes=[AccessScope(Name=scope)])
        await self.replica.apply(update({"policy": policy}, is_complete=True))

    def select_images(self, grant):
        return select_task_images(self.env, grant.Owner, grant.Confinement)

    async def pull(self, grant, auth, platform=""):
        self.namespaces.append(self.select_images(grant).namespace)


@pytest.fixture
async def node():
    daemon = await boot_daemon(Machine())
    node = PolicyNode(daemon.env)
    await node.boot()
    yield node
    await daemon.kill()


@pytest.fixture(params=["joins", "restarts", "returns", "gets-first-policy"])
async def outdated(node, request):
    """Return a node that does not know the scope `shop` yet."""
    await node.register(has_policy=request.param != "gets-first-policy")
    await node.announce()
    if request.param == "restarts":
        await node.boot()
    elif request.param == "returns":
        await node.receive_policy("blog")
        await node.register()
    return node


async def test_task_that_precedes_the_policy_is_confined(outdated):
    creation = asyncio.create_task(outdated.executor.create(CONTAINER, ()))

    await outdated.receive_policy()

    assert outdated.env.store.get(await creation).is_confined


async def test_pull_that_precedes_the_policy_goes_to_the_scope(outdated):
    pull = asyncio.create_task(outdated.executor.ensure_image(str(GRANT.reference), "", "shop"))

    await outdated.receive_policy()
    await pull

    assert outdated.namespaces == ["shop"]


async def test_copy_that_precedes_the_policy_goes_to_the_scope(outdated):
    async def watch(_request):
        yield KeepOrders(Keep=[KeepOrder(Grant=GRANT, Platforms=("linux/amd64",))])
        await asyncio.Event().wait()

    env, link = outdated.env, fake_link({calls.WATCH_KEPT_IMAGES: watch})
    keeper = ImageKeeper(env.images, env.scopes, outdated, FakeClock())
    loops = [*map(asyncio.create_task, (keeper.run(), keeper.run_session(link)))]

    await outdated.receive_policy()
    await until(lambda: outdated.namespaces)
    await cancel(*loops)

    assert outdated.namespaces == ["shop"]


async def test_removal_of_the_policy_ends_the_wait(outdated):
    await outdated.register(has_policy=False)

    assert await outdated.executor.create(CONTAINER, ())


async def test_stored_policy_serves_without_managers(node):
    await node.register()
    await node.receive_policy()

    await node.boot()

    assert node.env.store.get(await node.executor.create(CONTAINER, ())).is_confined


async def test_later_session_message_starts_no_wait(node):
    await node.register()
    await node.receive_policy()

    await node.announce()

    assert await node.executor.create(CONTAINER, ())


async def test_task_is_refused_if_the_policy_never_arrives(node, monkeypatch):
    monkeypatch.setattr(replica_module, "_POLICY_TIMEOUT_S", 0)
    await node.register()

    with pytest.raises(Unavailable, match="access policy"):
        await node.executor.create(CONTAINER, ())
