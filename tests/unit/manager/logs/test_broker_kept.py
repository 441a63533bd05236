"""The log broker asks all nodes for kept logs, and names those that it cannot ask."""

from msgspec.structs import replace

from manager.logs.core.selection import LogSelector
from skep.api.types.monitoring.kept_logs import KeptLogSelector
from skep.api.types.monitoring.logs import LogOptions
from skep.api.wire_version import build_version_plugins
from tests.support.waiting import until
from tests.unit.manager.logs.harness import FOLLOW, broker_harness

KEPT = KeptLogSelector(stack="shop", is_unrestricted=True)


async def set_versions(harness, **versions):
    def change(tx):
        for node_id, version in versions.items():
            node = tx.nodes.get(node_id)
            plugins = build_version_plugins(version)
            engine = replace(node.description.Engine, EngineVersion="1", Plugins=plugins)
            description = replace(node.description, Hostname=node_id, Engine=engine)
            tx.nodes.update(replace(node, description=description))

    await harness.cluster.store.update(change)


async def test_old_and_unconnected_nodes_are_named_and_not_asked():
    async with broker_harness() as harness:
        await harness.connect("w1")
        await harness.connect("w2")
        await set_versions(harness, m1=3, w1=3, w2=2)

        reader = harness.read(LogSelector(kept=KEPT), LogOptions())
        message = await harness.wait_message("w1")
        await harness.send("w1", message.reading_id)
        await reader.task

        assert (message.task_ids, message.kept, harness.messages["w2"]) == (("kept:w1",), KEPT, [])
        assert b"from m1 (down or not connected)" in reader.text
        assert b"from w2 (release before 0.4.0)" in reader.text
        assert b"Error" not in reader.text


async def test_node_that_returns_does_not_repeat_the_tasks_removed_meanwhile():
    async with broker_harness() as harness:
        await harness.connect("w1")
        await set_versions(harness, w1=3)
        harness.read(LogSelector(kept=KEPT), FOLLOW)
        await harness.wait_message("w1")

        await harness.connect("w1")

        await until(lambda: harness.messages["w1"])
        assert harness.messages["w1"][0].kept.removed_before_ns == harness.clock.now_ns()


async def test_read_that_resumes_on_a_new_leader_awaits_the_nodes_without_a_warning():
    async with broker_harness() as harness:
        await set_versions(harness, w1=3)
        reader = harness.read(LogSelector(kept=KEPT).for_resumption(5), FOLLOW)

        await harness.connect("w1")

        assert (await harness.wait_message("w1")).task_ids == ("kept:w1",)
        assert reader.text == b""
