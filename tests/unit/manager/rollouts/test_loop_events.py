"""The events of a rollout in `docker events`."""

from __future__ import annotations

from manager.rollouts.core.events import to_rollout_event
from manager.state.core.tables import ROLLOUTS
from manager.state.core.watch import WatchFilter
from manager.state.objects.rollout import RolloutState
from tests.fakes.service_cluster import service_cluster
from tests.unit.manager.rollouts.harness import rollout, start_rollout


async def test_every_state_and_step_publishes_one_event() -> None:
    async with service_cluster() as cluster:
        with cluster.store.watch(WatchFilter(ROLLOUTS)) as changes:
            service_id = await start_rollout(
                cluster, strategy="canary", steps="25:1s,100", bake="1s"
            )
            await cluster.settle(
                lambda: rollout(cluster, service_id).state is RolloutState.COMPLETED
            )
            store_events = [*await anext(changes)]
            while more := changes.poll():
                store_events += more
            service = cluster.store.view().services.require(service_id)
            events = [
                event
                for change in store_events
                if (event := to_rollout_event(service, change)) is not None
            ]

    assert [
        (event.Action, event.Attributes["step"], event.Attributes.get("share")) for event in events
    ] == [
        ("rollout_starting", "1/2", "0"),
        ("rollout_holding", "1/2", "25"),
        ("rollout_starting", "2/2", "25"),
        ("rollout_baking", "2/2", "100"),
        ("rollout_completed", "2/2", None),
    ]
    assert {(event.Type, event.ID, event.Attributes["name"]) for event in events} == {
        ("service", service_id, "web")
    }
