"""A cluster keeps the behaviour of the release that it last ran, until it is switched."""

from __future__ import annotations

from functools import partial

import pytest
from msgspec.structs import replace

from manager.dispatcher.core.network_members import build_overlay_service
from manager.gateway.core.drain import compute_drain_policy
from manager.gateway.core.routes import build_route
from manager.orchestrator.service_views import build_service_view
from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.operations import control_rollout
from manager.services.core.labels import check_service_labels
from manager.services.create import create_service
from manager.state.core.codec import FieldReader
from manager.state.core.migrate import SCHEMA
from manager.state.core.query import View
from manager.state.core.snapshot import decode_snapshot, encode_snapshot
from manager.state.core.state import StoreState
from manager.state.objects.cluster import Cluster
from manager.state.objects.network import Network
from manager.state.objects.rollout import RolloutState
from manager.state.queries.compatibility import get_level, raise_schema_and_keep_level
from manager.swarm.update import set_level
from protos.overlay import from_wire, to_wire
from skep.api.cluster_errors import InvalidSpec
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import Conflict
from skep.api.labels.check import MistypedLabel, check_labels
from skep.api.labels.http import HttpSettings, http_settings
from skep.api.labels.row import LabelScope
from skep.api.types.cluster_networks import NetworkSpec
from skep.api.types.networking.overlay import NetworkUpdate, OverlayUpdate
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskState
from tests.fakes.service_cluster import service_cluster
from tests.unit.manager.rollouts.harness import images, rollout, rollout_spec, start_rollout
from tests.unit.manager.state.core.builders import state_after

OLD, NEW = CompatibilityLevel.V0_2, CompatibilityLevel.V0_3


def state_of_schema(schema: int) -> StoreState:
    raised = state_after(lambda tx: tx.raise_schema(schema)) if schema > 1 else None
    return state_after(lambda tx: tx.clusters.create(Cluster(id="c")), state=raised, index=2)


def restore(state: StoreState) -> StoreState:
    return decode_snapshot(encode_snapshot(state), FieldReader())


@pytest.mark.parametrize(("schema", "level"), [(1, OLD), (2, OLD), (3, NEW)])
def test_level_of_the_last_release_survives_the_upgrade_and_restores(schema, level) -> None:
    before = restore(state_of_schema(schema))

    after = state_after(partial(raise_schema_and_keep_level, schema=SCHEMA), state=before, index=3)

    assert after.schema == SCHEMA
    assert [get_level(View(state)) for state in (before, after, restore(after))] == [level] * 3


@pytest.mark.parametrize(
    ("level", "at_gate", "after_abort"),
    [(OLD, "paused", "rollback_completed"), (NEW, "updating", "rollback_paused")],
)
async def test_update_status_of_a_rollout_follows_the_level(level, at_gate, after_abort) -> None:
    async with service_cluster() as cluster:
        await set_level(cluster.cluster.env, level)
        service_id = await start_rollout(cluster, strategy="canary", steps="50:pause,100")
        await cluster.settle(lambda: rollout(cluster, service_id).state is RolloutState.PAUSED)
        assert cluster.service(service_id).update_status.State == at_gate

        await control_rollout(cluster.cluster.env, service_id, RolloutCommand.ABORT)

        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4})
        assert cluster.service(service_id).update_status.State == after_abort


async def test_rollout_at_a_gate_is_scaled_switched_and_promoted_at_the_old_level() -> None:
    labels = {"strategy": "canary", "steps": "50:pause,100", "bake": "1s"}
    async with service_cluster() as cluster:
        env = cluster.cluster.env
        await set_level(env, OLD)
        service_id = await start_rollout(cluster, **labels)
        await cluster.settle(lambda: rollout(cluster, service_id).state is RolloutState.PAUSED)
        await cluster.change(service_id, rollout_spec("new", 6, **labels))
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 6, "new": 3})

        states = [cluster.service(service_id).update_status.State]
        for level in (NEW, OLD):
            await set_level(env, level)
            states.append(cluster.service(service_id).update_status.State)
        await control_rollout(env, service_id, RolloutCommand.PROMOTE)

        await cluster.settle(lambda: images(cluster, service_id) == {"new": 6})
        states.append(cluster.service(service_id).update_status.State)
        assert states == ["paused", "updating", "paused", "completed"]


async def test_mistyped_label_is_a_warning_at_the_old_level_and_an_error_at_the_new() -> None:
    spec = replace(rollout_spec("old"), Labels={"skep.scheduler": "foo"})
    async with service_cluster() as cluster:
        env = cluster.cluster.env
        with pytest.raises(MistypedLabel):
            await create_service(env, spec)

        await set_level(env, OLD)

        assert "skep.scheduler" in (await create_service(env, spec)).Warnings[0]


@pytest.mark.parametrize(("level", "delay_s", "stops_first"), [(OLD, 0, True), (NEW, 18, False)])
async def test_stop_delay_and_drain_order_follow_the_level(level, delay_s, stops_first) -> None:
    labels = {"traefik.enable": "true", "traefik.http.services.a.loadbalancer.server.port": "80"}
    async with service_cluster() as cluster:
        await set_level(cluster.cluster.env, level)
        service_id = await cluster.create(replace(rollout_spec("old", 2), Labels=labels))
        await cluster.settle(lambda: len(cluster.running(service_id)) == 2)
        await cluster.depose()
        task = replace(cluster.running(service_id)[0], desired_state=TaskState.SHUTDOWN)
        await cluster.store.update(lambda tx: tx.tasks.update(task))

        view = cluster.store.view()
        assert compute_drain_policy(view, task.id).delay_s == delay_s
        assert build_service_view(view, service_id, {}).drains_stop_first is stops_first


@pytest.mark.parametrize(
    ("level", "retry", "repeats"),
    [
        (NEW, None, False),
        (NEW, "idempotent", True),
        (CompatibilityLevel.V0_4, None, True),
        (CompatibilityLevel.V0_4, "never", False),
    ],
)
async def test_retries_follow_the_label_or_else_the_level(level, retry, repeats) -> None:
    labels = {"skep.http.port": "80"} | ({"skep.http.retry": retry} if retry else {})
    async with service_cluster() as cluster:
        await set_level(cluster.cluster.env, level)
        service_id = await cluster.create(replace(rollout_spec("old", 2), Labels=labels))
        network = Network(id="n", spec=NetworkSpec(Name="front"))

        route = build_route(cluster.store.view(), cluster.service(service_id), network, ())

        assert route.repeats_requests is repeats


@pytest.mark.parametrize(
    ("level", "counts"), [(CompatibilityLevel.V0_5, False), (CompatibilityLevel.V0_6, True)]
)
async def test_broken_responses_count_from_their_level_on(level, counts) -> None:
    spec = replace(rollout_spec("old", 2), Labels={"skep.http.port": "80"})
    async with service_cluster() as cluster:
        await set_level(cluster.cluster.env, level)
        service = cluster.service(await cluster.create(spec))
        network = Network(id="n", spec=NetworkSpec(Name="front"))

        route = build_route(cluster.store.view(), service, network, ())

        assert route.counts_broken_responses is counts


@pytest.mark.parametrize(
    ("level", "labels", "keeps_assets"),
    [
        (CompatibilityLevel.V0_6, {}, True),
        (CompatibilityLevel.V0_6, {"skep.rollout.sticky": "false"}, False),
        (CompatibilityLevel.V0_6, {"skep.rollout.sticky": "true"}, False),
        (CompatibilityLevel.V0_6, {"skep.http.sticky": "true"}, False),
        (CompatibilityLevel.V0_5, {}, False),
    ],
)
async def test_assets_follow_their_page_by_the_level_unless_a_label_decides(
    level, labels, keeps_assets
) -> None:
    labels = {"skep.http.port": "80", "skep.rollout.strategy": "canary"} | labels
    async with service_cluster() as cluster:
        await set_level(cluster.cluster.env, level)
        service_id = await cluster.create(replace(rollout_spec("old"), Labels=labels))
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4})
        await cluster.change(service_id, replace(rollout_spec("new"), Labels=labels))
        await cluster.settle(lambda: "new" in images(cluster, service_id))
        network = Network(id="n", spec=NetworkSpec(Name="front"))

        route = build_route(cluster.store.view(), cluster.service(service_id), network, ())

        assert route.split.keeps_assets is keeps_assets


@pytest.mark.parametrize(
    ("level", "grace_s", "drain_s"),
    [
        (CompatibilityLevel.V0_6, 10, 30),
        (CompatibilityLevel.V0_6, 90, 90),
        (CompatibilityLevel.V0_5, 90, 0),
    ],
)
async def test_nodes_drain_connections_only_after_a_switch(level, grace_s, drain_s) -> None:
    def build_spec(image):
        spec = rollout_spec(image, strategy="blue-green", steps="0:pause,100")
        container = replace(spec.TaskTemplate.ContainerSpec, StopGracePeriod=grace_s * 10**9)
        return replace(spec, TaskTemplate=replace(spec.TaskTemplate, ContainerSpec=container))

    def read_drain_s():
        view, network = cluster.store.view(), Network(id="n", spec=NetworkSpec(Name="front"))
        service = build_overlay_service(view, network, service_id, cluster.running(service_id))
        update = OverlayUpdate(networks=(NetworkUpdate(network_id="n", services=(service,)),))
        return from_wire(to_wire(update)).networks[0].services[0].drain_s

    async with service_cluster() as cluster:
        await set_level(cluster.cluster.env, level)
        service_id = await cluster.create(build_spec("old"))
        await cluster.settle(lambda: images(cluster, service_id) == {"old": 4})
        await cluster.change(service_id, build_spec("new"))
        await cluster.settle(lambda: rollout(cluster, service_id).state is RolloutState.PAUSED)
        assert read_drain_s() == 0

        await control_rollout(cluster.cluster.env, service_id, RolloutCommand.PROMOTE)
        await cluster.settle(lambda: rollout(cluster, service_id).share == 100)
        assert read_drain_s() == drain_s

        await control_rollout(cluster.cluster.env, service_id, RolloutCommand.ABORT)
        assert read_drain_s() == 0


def test_retry_label_is_refused_if_invalid_but_ignored_if_an_older_release_stored_it() -> None:
    labels = {"skep.http.port": "80", "skep.http.retry": "3"}

    with pytest.raises(InvalidSpec, match="write idempotent or never"):
        check_labels(labels, LabelScope.SERVICE)
    assert http_settings(labels) == HttpSettings(port=80)


@pytest.mark.parametrize(
    "labels",
    [
        {"skep.stateful": "true"},
        {"skep.stateful": "perhaps"},
        {"skep.drain.order": "random"},
        {"skep.publish.address": "nowhere"},
    ],
)
def test_label_that_an_older_release_stored_does_not_block_other_updates(labels) -> None:
    stored: ServiceSpec = replace(rollout_spec("old"), Labels=labels)
    updated = replace(rollout_spec("new"), Labels=labels)

    [warning] = check_service_labels(updated, [stored])

    assert next(iter(labels)) in warning
    with pytest.raises(InvalidSpec):
        check_service_labels(updated, [rollout_spec("old")])


@pytest.mark.parametrize("level", [OLD, NEW, CompatibilityLevel.V0_4])
def test_cluster_of_0_4_keeps_its_level_in_an_upgrade(level) -> None:
    cluster = Cluster(id="c", compatibility_level=level)
    raised = state_after(lambda tx: tx.raise_schema(4))
    before = state_after(lambda tx: tx.clusters.create(cluster), state=raised, index=2)

    after = state_after(partial(raise_schema_and_keep_level, schema=SCHEMA), state=before, index=4)

    assert get_level(View(restore(after))) is level


async def test_level_is_not_stored_while_a_manager_cannot_decode_it(monkeypatch) -> None:
    monkeypatch.setattr("tests.fakes.small_cluster.SCHEMA", 4)
    async with service_cluster() as cluster:
        await set_level(cluster.cluster.env, CompatibilityLevel.V0_4)

        with pytest.raises(Conflict, match=r"level 0\.5\.0 need a newer version of Skep"):
            await set_level(cluster.cluster.env, CompatibilityLevel.V0_5)

        assert get_level(cluster.store.view()) is CompatibilityLevel.V0_4
