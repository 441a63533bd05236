"""The collector on a real image store, with a scripted leader and a disk of 100 bytes."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from agent.host.core.disk_space import DiskSpace
from agent.images.cleanup.collector import ImageCollector
from engine.events.bus import EventBus
from engine.images.env import ContainerImageRef, ImagesEnv
from engine.images.record import ImageRecord, LayerRecord
from engine.images.store import ImageStore
from engine.settings import ImageGcSettings, LiveSettings, Settings
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import NoSpaceLeft, Unavailable
from skep.api.types.distribution.cluster_images import get_retention_tag
from skep.api.types.distribution.image_cleanup import ImageNeed
from skep.registry.core.manifest import OciPlatform
from tests.fakes.clock import FakeClock
from tests.fakes.records import FakeRecords

WEEK_S = 7 * 24 * 3600


def get_id(name):
    return "sha256:" + name * 64


async def succeed(_key):
    return True


class Node:
    """Its images are named by one hex digit, and have one layer of 10 bytes."""

    def __init__(self):
        self.clock, self.store = FakeClock(), ImageStore(FakeRecords())
        self.containers, self.needs, self.queries = [], {}, []
        self.has_leader, self.on_query, self.other_bytes = True, None, 0
        self.env = ImagesEnv(
            settings=LiveSettings(Settings()),
            store=self.store,
            blobs=SimpleNamespace(size=lambda _digest: 0, delete=succeed),
            snapshotter=SimpleNamespace(remove_layer=succeed),
            events=EventBus(self.clock),
            clock=self.clock,
            container_image_refs=lambda: self.containers,
            registry=None,
            transfers=None,
            uploads=None,
            platform=OciPlatform(os="linux", architecture="amd64"),
            access=UNRESTRICTED,
        )
        self.collector = ImageCollector(self.env, self._list_needs, self._read_space)

    @property
    def names(self):
        return "".join(sorted(image.id[-1] for image in self.store.all()))

    async def add(self, names, *, is_automatic=True, tag="1"):
        for name in names:
            self.clock.advance(1)
            image = ImageRecord(id=get_id(name), chain_ids=[name], tagged_ns=self.clock.now_ns())
            reference = f"docker.io/library/{name}:{tag}"
            layers = [LayerRecord(name, name, 10)]
            await self.store.put(image, layers, [reference], is_automatic=is_automatic)

    async def prune(self, **options):
        return await self.collector.prune(self.env, 0, **{"is_dry_run": False, **options})

    async def _list_needs(self, query):
        self.queries.append(query)
        if self.on_query:
            await self.on_query()
        needs = [self.needs.get(image.ID[-1], ImageNeed.NONE) for image in query.Images]
        return needs if self.has_leader else None

    async def _read_space(self):
        return DiskSpace(100, 100 - self.other_bytes - 10 * len(self.names))


@pytest.fixture
def node():
    return Node()


async def test_prune_keeps_everything_that_something_needs(node):
    await node.add("01234567")
    await node.add("8", is_automatic=False)
    node.needs = {"1": ImageNeed.SPARE, "2": ImageNeed.REQUIRED, "3": ImageNeed.LEASED}
    node.containers = [ContainerImageRef("stopped", get_id("4"), running=False)]
    await node.store.kept.replace([get_id("5")])

    with node.store.holding([get_id("6")]), node.store.usage.uploading(get_id("7")):
        report = await node.prune()

    assert node.names == "12345678"
    assert ([image.Name for image in report.Images], report.SpaceReclaimed) == (["0:1"], 10)


async def test_dry_run_reports_the_same_and_releases_nothing(node):
    await node.add("ab")

    preview = await node.prune(is_dry_run=True)

    assert (node.names, node.queries[0].Removes) == ("ab", frozenset())
    assert await node.prune() == preview


async def test_users_image_loses_only_its_retention_tag(node):
    await node.add("a", is_automatic=False)
    await node.add("a", tag=get_retention_tag(get_id("a")))

    report = await node.prune()

    assert node.store.references(get_id("a")) == ["docker.io/library/a:1"]
    assert [(image.IsTagOnly, image.SpaceReclaimed) for image in report.Images] == [(True, 0)]


async def test_nothing_is_removed_without_an_answer(node):
    await node.add("a")
    node.has_leader, node.other_bytes = False, 90

    with pytest.raises(Unavailable):
        await node.collector.check()

    assert "the leader has not told" in (await node.prune()).Error
    assert node.names == "a"


async def test_image_that_a_task_or_user_takes_during_the_query_stays(node):
    await node.add("abc")

    async def take_images():
        node.clock.advance(1)
        await node.collector.guard_pull(node.env, "a:1", lambda: succeed(""))
        await node.store.tag("docker.io/library/mine:1", node.store.resolve("b:1"))

    node.on_query = take_images

    await node.prune()

    assert node.names == "ab"


async def test_stale_answer_is_asked_for_again(node):
    await node.add("ab")

    async def remove_slowly(_chain):
        node.clock.advance(3)
        node.needs["b"] = ImageNeed.REQUIRED

    node.env.snapshotter.remove_layer = remove_slowly

    await node.prune()

    assert node.names == "b"


async def test_image_goes_a_week_after_its_last_use(node):
    await node.add("ab")
    node.clock.advance(WEEK_S - 10)
    node.store.usage.touch(get_id("a"), node.clock.now_ns())
    node.clock.advance(20)

    await node.collector.check()

    assert node.names == "a"


async def test_idle_node_does_not_call_the_leader(node):
    await node.add("ab")
    node.clock.advance(7200)

    await node.collector.check()

    assert node.queries == []


@pytest.mark.parametrize(("other_bytes", "expected"), [(45, "abcd"), (50, "abd"), (70, "b")])
async def test_low_space_takes_unneeded_images_by_last_use_and_then_spare_ones(
    node, other_bytes, expected
):
    await node.add("abcd")
    node.needs = {"a": ImageNeed.SPARE, "b": ImageNeed.SPARE}
    node.other_bytes = other_bytes

    await node.collector.check()

    assert node.names == expected


async def test_full_disk_without_anything_to_remove_asks_only_once_a_minute(node):
    await node.add("a")
    node.needs, node.other_bytes = {"a": ImageNeed.REQUIRED}, 90
    await node.collector.check()
    count = len(node.queries)

    node.clock.advance(10)
    await node.collector.check()

    assert (node.names, len(node.queries)) == ("a", count)


@pytest.mark.parametrize(
    ("level", "is_enabled", "expected"),
    [
        (CompatibilityLevel.V0_3, None, "a"),
        (CompatibilityLevel.V0_3, True, ""),
        (CompatibilityLevel.V0_4, None, ""),
        (CompatibilityLevel.V0_4, False, "a"),
    ],
)
async def test_setting_overrides_the_compatibility_level(node, level, is_enabled, expected):
    settings = node.env.settings
    settings.compatibility_level = level
    settings.current = replace(settings.current, image_gc=ImageGcSettings(is_enabled=is_enabled))
    await node.add("a")
    node.other_bytes = 90

    await node.collector.check()

    assert node.names == expected


async def test_built_image_stays_until_a_spec_has_named_it_or_an_hour_has_passed(node):
    await node.add("ab")
    for name in "ab":
        node.store.usage.await_spec(get_id(name), node.clock.now_ns())
    node.needs = {"a": ImageNeed.SPARE}
    await node.collector.check()
    node.needs = {}

    await node.prune()
    assert node.names == "b"

    node.clock.advance(3601)
    await node.prune()
    assert node.names == ""


async def test_pull_on_a_full_disk_fails_once_nothing_more_can_go(node):
    await node.add("abc")
    node.needs, attempts = {"a": ImageNeed.SPARE, "c": ImageNeed.REQUIRED}, []

    async def pull():
        attempts.append(node.names)
        raise NoSpaceLeft("full")

    with pytest.raises(NoSpaceLeft):
        await node.collector.guard_pull(node.env, "new:1", pull)

    assert attempts == ["abc", "ac", "c"]
