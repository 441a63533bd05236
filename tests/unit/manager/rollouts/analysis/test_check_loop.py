"""Checks of a rollout: their credentials, tolerated failures, corrections and results."""

from __future__ import annotations

import pytest

from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.core.policy import parse_rollout_policy
from manager.secrets.kinds import SECRET
from manager.secrets.rotate import rotate_secret_or_config
from manager.state.objects.rollout import RolloutState
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import InvalidSpec
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.rollouts.harness import (
    rollout,
    rollout_spec,
    send_command,
    start_rollout,
    wait_for_state,
)
from tests.unit.manager.secrets.core.samples import add_secret

R = RolloutState
TIMED = {
    "strategy": "canary",
    "steps": "25:1s,100",
    "bake": "0",
    "interval": "1s",
    "max-failed-connections": "off",
}
GATED = {**TIMED, "steps": "25:pause"}
HOOK = {"webhook": "http://hook"}
QUERY = {"prometheus": "http://prometheus", "check.errors": "errors < 5"}


def results(cluster: ServiceCluster, service_id: str) -> dict[str, tuple]:
    recorded = cluster.board.results(rollout(cluster, service_id))
    return {result.name: (result.state, result.message, result.values) for result in recorded}


async def await_calls(cluster: ServiceCluster, count: int) -> None:
    total = len(cluster.metrics_provider.payloads) + count
    await cluster.settle(lambda: len(cluster.metrics_provider.payloads) >= total)


async def test_each_server_gets_the_newest_version_of_its_own_secret() -> None:
    async with service_cluster() as cluster:
        cluster.metrics_provider.values["errors"] = 1.0
        await add_secret(cluster.cluster, "metrics", b"one")
        await add_secret(cluster.cluster, "hook", b"X-Key: two")
        secrets = {"prometheus.secret": "metrics", "webhook.secret": "hook"}
        service_id = await start_rollout(cluster, **GATED, **HOOK, **QUERY, **secrets)
        await wait_for_state(cluster, service_id, R.PAUSED)
        since_ns = rollout(cluster, service_id).since_ns

        await rotate_secret_or_config(cluster.cluster.env, SECRET, "metrics", b"three", SYSTEM)
        await await_calls(cluster, 2)

        assert {
            key: sent.headers for key, sent in cluster.metrics_provider.credentials.items()
        } == {
            "http://prometheus": (("Authorization", "Bearer three"),),
            "http://hook": (("X-Key", "two"),),
        }
        assert rollout(cluster, service_id).since_ns == since_ns


@pytest.mark.parametrize(("refusals", "expected"), [(2, R.COMPLETED), (3, R.ABORTED)])
async def test_max_failed_checks_limits_tolerated_failures(refusals: int, expected: R) -> None:
    async with service_cluster() as cluster:
        cluster.metrics_provider.refusals = refusals

        service_id = await start_rollout(cluster, **TIMED, **HOOK, max_failed_checks="2")
        await cluster.settle(lambda: rollout(cluster, service_id).is_finished)

        assert rollout(cluster, service_id).state is expected


async def test_tolerated_failures_survive_a_new_leader_and_end_with_their_step() -> None:
    async with service_cluster() as cluster:
        cluster.metrics_provider.refusals = 1
        labels = {**GATED, **HOOK, "steps": "25:pause,50:pause", "max-failed-checks": "1"}
        service_id = await start_rollout(cluster, **labels)
        await cluster.settle(lambda: rollout(cluster, service_id).failed_checks == {"webhook": 1})
        await wait_for_state(cluster, service_id, R.PAUSED)

        await send_command(cluster, service_id, RolloutCommand.PROMOTE)
        assert rollout(cluster, service_id).failed_checks == {}
        cluster.metrics_provider.refusals = 1
        await cluster.settle(lambda: rollout(cluster, service_id).failed_checks == {"webhook": 1})
        await cluster.depose()
        cluster.metrics_provider.refusals = 1
        cluster.lead()
        await wait_for_state(cluster, service_id, R.ABORTED)

        assert rollout(cluster, service_id).reason == (
            "the webhook refused: status 500 (failures in this step: 2, tolerated: 1)"
        )


async def test_corrected_query_applies_to_the_same_rollout_after_resume() -> None:
    async with service_cluster() as cluster:
        cluster.metrics_provider.values |= {"erors": None, "errors": 1.0}
        service_id = await start_rollout(
            cluster, **TIMED, **(QUERY | {"check.errors": "erors < 5"})
        )
        await wait_for_state(cluster, service_id, R.PAUSED)
        revision = rollout(cluster, service_id).canary

        await cluster.change(service_id, rollout_spec("new", **TIMED, **QUERY))
        await cluster.settle(lambda: results(cluster, service_id)["check.errors"][0] == "passing")
        await cluster.settle(lambda: cluster.metrics_provider.queries.count("errors") > 2)
        assert rollout(cluster, service_id).state is R.PAUSED

        await send_command(cluster, service_id, RolloutCommand.RESUME)
        await wait_for_state(cluster, service_id, R.COMPLETED)
        assert rollout(cluster, service_id).canary == revision


@pytest.mark.usefixtures("leaders")
async def test_pause_for_missing_data_ends_with_resume_auto() -> None:
    async with service_cluster() as cluster:
        cluster.metrics_provider.values["errors"] = None
        service_id = await start_rollout(cluster, **TIMED, **QUERY, resume="auto")
        await wait_for_state(cluster, service_id, R.PAUSED)

        cluster.metrics_provider.values["errors"] = 1.0

        await wait_for_state(cluster, service_id, R.COMPLETED)


async def test_automatic_resume_passes_neither_a_gate_nor_a_failure() -> None:
    async with service_cluster() as cluster:
        service_id = await start_rollout(cluster, **GATED, **HOOK, resume="auto", on_fail="pause")
        await wait_for_state(cluster, service_id, R.PAUSED)
        await await_calls(cluster, 3)
        assert rollout(cluster, service_id).reason == "waits to be promoted"

        cluster.metrics_provider.refusals = 1
        await cluster.settle(lambda: "refused" in rollout(cluster, service_id).reason)
        end_s = cluster.clock.now_s() + 5
        await cluster.settle(lambda: cluster.clock.now_s() > end_s)

        assert (rollout(cluster, service_id).state, rollout(cluster, service_id).share) == (
            R.PAUSED,
            0,
        )


async def test_results_follow_checks_that_are_added_and_removed() -> None:
    async with service_cluster() as cluster:
        cluster.metrics_provider.values["errors"] = 1.5
        service_id = await start_rollout(cluster, **GATED, **HOOK)
        await await_calls(cluster, 2)
        assert results(cluster, service_id) == {"webhook": ("passing", "approved", {})}

        await cluster.change(service_id, rollout_spec("new", **GATED, **QUERY))
        await cluster.settle(lambda: "check.errors" in results(cluster, service_id))

        assert results(cluster, service_id) == {
            "check.errors": ("passing", "1.5 < 5", {"left": 1.5, "right": 5.0})
        }


@pytest.mark.parametrize(
    ("label", "value", "expected"),
    [
        ("max-failed-checks", "-1", "write a number from 0 to 1000"),
        ("max-failed-checks", "1001", "write a number from 0 to 1000"),
        ("resume", "later", "write auto or manual"),
        ("webhook.secret", "a,b", "the name of one secret"),
        ("prometheus.secret", "token", "it needs skep.rollout.prometheus"),
    ],
)
def test_invalid_label_is_refused_by_name(label: str, value: str, expected: str) -> None:
    with pytest.raises(InvalidSpec, match=f"label skep.rollout.{label}: .*{expected}"):
        parse_rollout_policy(rollout_spec("a", **TIMED, **{label: value}))
