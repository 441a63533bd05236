"""Notifications of rollouts, with all loops of the leader and a fake receiver."""

from __future__ import annotations

import pytest
from msgspec import to_builtins
from msgspec.structs import replace

from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.notifications.core.queue import MAX_QUEUED
from manager.rollouts.notifications.loop import MAX_ATTEMPTS
from manager.rollouts.operations import inspect_rollout
from manager.secrets.kinds import SECRET
from manager.secrets.operations import remove_object
from manager.services.revisions import retry_rollout
from manager.state.objects.rollout import RolloutState
from manager.swarm.update import RotationFlags, update_swarm
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import InvalidSpec, UsedByServices
from skep.api.errors import InvalidArgument, Unavailable
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.rollouts.harness import (
    ANALYSED,
    images,
    rollout,
    rollout_spec,
    send_command,
    start_rollout,
    wait_for_state,
)
from tests.unit.manager.rollouts.results import advance_to_gate
from tests.unit.manager.secrets.core.samples import add_secret

R = RolloutState
RECEIVER = "http://receiver"
SLACK = "https://hooks.slack.com/services/T/B/X"
GATED = {"strategy": "canary", "steps": "25:pause,100", "bake": "1s"}


def received(cluster: ServiceCluster, *fields: str) -> list[tuple]:
    return [
        tuple(body[key] for key in fields) for _, body in cluster.metrics_provider.notifications
    ]


async def drain(cluster: ServiceCluster, service_id: str) -> None:
    def is_empty() -> bool:
        cluster.advance(1)  # retries wait for up to a minute
        return not rollout(cluster, service_id).notifications

    await cluster.settle(is_empty)


async def label_swarm(cluster: ServiceCluster, **labels: str) -> None:
    [swarm] = cluster.store.view().clusters
    spec = replace(swarm.spec, Labels={f"skep.rollout.{k}": value for k, value in labels.items()})
    await update_swarm(cluster.cluster.env, swarm.meta.version_index, spec, RotationFlags())


async def test_each_state_and_step_is_sent_in_order() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, **GATED, notify=RECEIVER)
        await wait_for_state(cluster, service_id, R.PAUSED)
        await send_command(cluster, service_id, RolloutCommand.PROMOTE)
        await wait_for_state(cluster, service_id, R.COMPLETED)
        await drain(cluster, service_id)

        assert received(cluster, "State", "Step", "Share", "Reason") == [
            ("starting", 1, 0, ""),
            ("paused", 1, 25, "waits to be promoted"),
            ("starting", 2, 25, ""),
            ("baking", 2, 100, ""),
            ("completed", 2, 100, ""),
        ]
        fields = "Name", "StableImage", "StableRevision", "Image", "Revision"
        assert set(received(cluster, *fields)) == {("web", "old", 1, "new", 2)}
        assert len(set(received(cluster, "ID"))) == 5


@pytest.mark.parametrize("form", ["json", "slack"])
async def test_final_notification_has_the_statistics(form: str) -> None:
    async with service_cluster() as cluster:
        service_id = await advance_to_gate(cluster, notify=RECEIVER, **{"notify.format": form})

        await send_command(cluster, service_id, RolloutCommand.ABORT)
        await cluster.settle(lambda: not rollout(cluster, service_id).notifications)

        _, body = cluster.metrics_provider.notifications[-1]
        stable, canary = inspect_rollout(cluster.cluster.env, service_id).Sides
        if form == "json":
            assert body["Sides"] == to_builtins([stable, canary])
        else:
            assert f"\ncanary: {canary.Requests} requests, 0 failed, p99 " in body["text"]


async def test_reason_lacks_the_private_values_that_it_quotes() -> None:
    async with service_cluster() as cluster:
        cluster.metrics_provider.is_down = True
        service_id = await start_rollout(cluster, **ANALYSED, notify=RECEIVER)

        def is_reported() -> bool:
            cluster.advance(5)
            return any("(hidden): connection refused" in r for (r,) in received(cluster, "Reason"))

        await cluster.settle(is_reported)

        assert ANALYSED["prometheus"] in rollout(cluster, service_id).reason
        assert ANALYSED["prometheus"] not in repr(cluster.metrics_provider.notifications)


async def test_new_leader_repeats_nothing_and_sends_the_end_of_a_replaced_rollout() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, **GATED, notify=RECEIVER)
        await wait_for_state(cluster, service_id, R.PAUSED)
        await drain(cluster, service_id)

        await cluster.depose()
        await cluster.change(service_id, rollout_spec("newer", **GATED, notify=RECEIVER))
        await send_command(cluster, service_id, RolloutCommand.ABORT)
        cluster.lead()
        await drain(cluster, service_id)

        assert received(cluster, "Image", "State") == [
            ("new", "starting"),
            ("new", "paused"),
            ("new", "aborted"),
            ("newer", "starting"),
            ("newer", "aborted"),
        ]


@pytest.mark.parametrize(
    ("errors", "is_lost"),
    [
        ([Unavailable("down")] * (MAX_ATTEMPTS - 1), False),
        ([Unavailable("down")] * MAX_ATTEMPTS, True),
        ([InvalidArgument("down")], True),
    ],
)
async def test_retries_are_bounded_and_a_loss_is_shown(errors: list, is_lost: bool) -> None:
    async with service_cluster() as cluster:
        cluster.metrics_provider.notify_errors = [*errors]
        service_id = await start_rollout(cluster, **GATED, notify=RECEIVER)
        await wait_for_state(cluster, service_id, R.PAUSED)
        await drain(cluster, service_id)

        assert received(cluster, "State") == [("starting",), ("paused",)][is_lost:]
        assert inspect_rollout(cluster.cluster.env, service_id).NotificationError == (
            "rollout_starting of revision 2 was not delivered: down" if is_lost else ""
        )


async def test_hanging_receiver_delays_nothing_and_final_states_stay_queued() -> None:
    async with service_cluster() as cluster:
        cluster.metrics_provider.hanging.add("http://hanging")
        service_id = await start_rollout(cluster, **GATED, notify="http://hanging")
        for _ in range(MAX_QUEUED // 2 + 2):
            await send_command(cluster, service_id, RolloutCommand.ABORT)
            await retry_rollout(cluster.cluster.env, service_id, SYSTEM)

        other = replace(rollout_spec("old", **GATED, notify=RECEIVER), Name="other")
        other_id = await cluster.create(other)
        await cluster.settle(lambda: images(cluster, other_id) == {"old": 4})
        await cluster.change(
            other_id, replace(other, TaskTemplate=rollout_spec("new").TaskTemplate)
        )
        await cluster.settle(lambda: ("other", "paused") in received(cluster, "Name", "State"))
        await wait_for_state(cluster, service_id, R.PAUSED)

        queue = rollout(cluster, service_id).notifications
        assert (len(queue), sum(queued.state is R.ABORTED for queued in queue)) == (MAX_QUEUED, 12)
        assert "was dropped" in rollout(cluster, service_id).notify_error


async def test_swarm_sends_to_slack_by_a_secret() -> None:
    async with service_cluster() as cluster:
        await add_secret(cluster.cluster, "slack", f"{SLACK}\n".encode())
        await label_swarm(cluster, **{"notify.secret": "slack"})
        service_id = await cluster.create(rollout_spec("old", **GATED))
        await cluster.change(service_id, rollout_spec("new", **GATED))
        await cluster.settle(lambda: bool(cluster.metrics_provider.notifications))

        text = "web: rollout of new (revision 2) is starting at step 1/2"
        assert cluster.metrics_provider.notifications[0] == (
            SLACK,
            {"text": f"{text}, with 0 % of traffic", "mrkdwn": False},
        )
        with pytest.raises(UsedByServices, match="the swarm"):
            await remove_object(cluster.cluster.env, SECRET, "slack")
        await label_swarm(cluster, **{"notify.secret": ""})
        await remove_object(cluster.cluster.env, SECRET, "slack")


@pytest.mark.parametrize(("address", "expected"), [("off", {}), (RECEIVER, {RECEIVER: ()})])
async def test_service_with_its_own_label_uses_none_of_the_swarms(
    address: str, expected: dict
) -> None:
    async with service_cluster() as cluster:
        await add_secret(cluster.cluster, "token", b"s3cret")
        await label_swarm(cluster, notify="http://central", **{"notify.secret": "token"})

        service_id = await start_rollout(cluster, **GATED, notify=address)
        await wait_for_state(cluster, service_id, R.PAUSED)
        await drain(cluster, service_id)

        sent = cluster.metrics_provider.credentials
        assert {receiver: sent[receiver].headers for receiver in sent} == expected


@pytest.mark.parametrize(
    ("labels", "expected"),
    [
        ({"notify": "ftp://ann:s3cret@host"}, "notify: write an address"),
        ({"notify": RECEIVER, "notify.format": "xml"}, "write json or slack"),
        ({"notify.format": "slack"}, "it needs skep.rollout.notify"),
        ({"notify.secret": "missing"}, "secret not found: missing"),
        ({"notify.secret": "token"}, "it has no address"),
        ({"notify": RECEIVER, "notify.secret": "slack"}, "keep only one"),
    ],
)
async def test_invalid_labels_are_refused_on_services_and_the_swarm(
    labels: dict[str, str], expected: str
) -> None:
    async with service_cluster() as cluster:
        await add_secret(cluster.cluster, "token", b"s3cret")
        await add_secret(cluster.cluster, "slack", SLACK.encode())

        for change in (cluster.create(rollout_spec("a", **labels)), label_swarm(cluster, **labels)):
            with pytest.raises(InvalidSpec, match=expected) as refusal:
                await change
            assert "s3cret" not in refusal.value.message
