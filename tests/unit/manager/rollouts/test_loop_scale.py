"""A rollout of a large service reads and sends what changes, and ends in bounded entries."""

from __future__ import annotations

from collections.abc import Callable

import pytest
from msgspec.structs import replace

from manager.dispatcher.core.overlay_feed import CurrentValues, Feed
from manager.orchestrator import loop as orchestrate
from manager.orchestrator.core.actions import ReconcilePlan
from manager.orchestrator.core.reconcile import reconcile
from manager.orchestrator.core.view import ServiceView
from manager.rollouts.core import changes
from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.operations import control_rollout
from manager.state.objects.rollout import RolloutState
from skep.api.types.networking.overlay import OverlayService, TargetsChange
from skep.api.types.tasks import TaskState
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.rollouts.harness import images, rollout, rollout_spec

REPLICAS = 60


async def pause_at_half(cluster: ServiceCluster) -> str:
    labels = {"strategy": "canary", "steps": "50:pause,100", "bake": "0s"}
    service_id = await cluster.create(rollout_spec("old", REPLICAS, **labels))
    await cluster.settle(lambda: images(cluster, service_id) == {"old": REPLICAS})
    await cluster.change(service_id, rollout_spec("new", REPLICAS, **labels))
    await cluster.settle(lambda: rollout(cluster, service_id).state is RolloutState.PAUSED)
    return service_id


async def test_failed_task_makes_the_orchestrator_read_only_its_slot(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    read_slots: set[int] = set()

    def record(view: ServiceView, now_ns: int, new_id: Callable[[], str]) -> ReconcilePlan:
        read_slots.update(task.slot for task in view.tasks)
        return reconcile(view, now_ns, new_id)

    async with service_cluster() as cluster:
        service_id = await pause_at_half(cluster)
        monkeypatch.setattr(orchestrate, "reconcile", record)
        lost = next(t for t in cluster.running(service_id) if t.spec.ContainerSpec.Image == "old")

        await cluster.agents[lost.node_id].report(lost.id, TaskState.FAILED)
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 60, "new": 30})

    assert read_slots == {lost.slot}


@pytest.mark.parametrize(
    ("command", "image", "state"),
    [
        (RolloutCommand.ABORT, "old", "rollback_paused"),
        (RolloutCommand.PROMOTE_FULL, "new", "completed"),
    ],
)
async def test_orchestrator_stops_the_discarded_tasks_that_exceed_an_entry(
    monkeypatch: pytest.MonkeyPatch, command: RolloutCommand, image: str, state: str
) -> None:
    monkeypatch.setattr(changes, "_MAX_STOPS_PER_ENTRY", 5)
    async with service_cluster() as cluster:
        service_id = await pause_at_half(cluster)

        await control_rollout(cluster.cluster.env, service_id, command)
        await cluster.settle(lambda: images(cluster, service_id) == {image: REPLICAS})

        assert len(cluster.tasks(service_id)) == REPLICAS + (30 if image == "old" else REPLICAS)
        assert cluster.service(service_id).update_status.State == state


@pytest.mark.parametrize(
    ("targets", "delta"),
    [
        ({"b": 2, "c": 3}, TargetsChange(service_id="web", targets={"c": 3}, removed=("a",))),
        ({"a": 1, "b": 3}, None),
        ({"a": 1, "b": 2, "c": 0}, None),
    ],
)
def test_service_is_sent_whole_only_if_weights_change(
    targets: dict[str, int], delta: TargetsChange | None
) -> None:
    feed, before = Feed("net"), OverlayService(id="web", names=("web",), targets={"a": 1, "b": 2})
    after = replace(before, targets=targets)
    for service in (before, after):
        feed.commit(CurrentValues(services={"web": service}))

    update = feed.read(1)

    assert (update.services, update.targets) == (((), (delta,)) if delta else ((after,), ()))
    assert feed.read(None).services == (after,)
