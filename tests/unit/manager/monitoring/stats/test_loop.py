"""The loop records the history of services, and forgets objects."""

from __future__ import annotations

from tests.unit.manager.monitoring.stats.harness import StatsHarness, sample


async def test_service_history_is_the_sum_of_its_tasks(harness: StatsHarness) -> None:
    await harness.loop.record_services()  # no task has a sample yet
    for cores in (1, 2):
        harness.clock.advance(30)
        harness.report("w1", task1=sample(cores))
        harness.report("w2", task2=sample(0.5))
        await harness.loop.record_services()

    history = (await harness.list_stats("services", history=60))["web"]["History"]

    assert history["NanoCPUs"] == [None, 1_500_000_000, 2_500_000_000]
    assert (history["Start"], history["StepSeconds"]) == ("2023-11-14T22:13:00Z", 30)


async def test_removed_objects_are_forgotten(harness: StatsHarness) -> None:
    harness.report("w1", task1=sample(), task3=sample())
    harness.report("w2", task2=sample())
    harness.record("w2", None)
    await harness.loop.record_services()
    store, stats = harness.cluster.store, harness.stats
    await store.update(lambda tx: tx.tasks.remove("task2"))
    await store.update(lambda tx: tx.nodes.remove("w2"))
    await store.update(lambda tx: tx.services.remove(harness.web_id))

    await harness.loop.prune()

    assert (stats.nodes.list_ids(), stats.problems) == (["w1"], {})
    assert stats.tasks.list_ids() == ["task1", "task3"]
    assert harness.web_id not in stats.services.list_ids()


async def test_series_without_a_sample_for_an_hour_is_forgotten(harness: StatsHarness) -> None:
    harness.report("w1", task1=sample())
    harness.clock.advance(3000)
    harness.report("w1", task3=sample())
    harness.clock.advance(601)

    await harness.loop.prune()

    assert harness.stats.tasks.list_ids() == ["task3"]
