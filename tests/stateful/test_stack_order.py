"""A stack's default order, its hazards of downtime, and immediate rollbacks, in virtual time."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from msgspec.structs import replace

from manager.gateway.core.drain import DrainPolicy, compute_drain_policy
from manager.services.update import update_service
from manager.stacks.deploy import deploy_stack
from manager.stacks.manual_rollback import roll_back_stack
from manager.swarm.update import set_level
from skep.api.access.principal import SYSTEM
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.containers import Mount, VolumeOptions
from skep.api.types.deploys.stacks import (
    StackDefaults,
    StackDeployRequest,
    StackRollbackRequest,
    StackSpec,
)
from skep.api.types.services import ServiceSpec, UpdateConfig
from skep.api.types.tasks import PORT_TIMEOUT_LABEL, Placement, TaskState
from tests.stateful.cluster import Cluster
from tests.stateful.disk import IMAGE_WITH_VOLUME
from tests.stateful.drains import HOST_PORT, PORT, VOLUME, get_service, list_running
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.core.world import replicas, spec

S = TaskState
SECOND_NS = 10**9
WEB = replace(spec(replicas(1)), Name="shop_web", EndpointSpec=PORT)
WRITER = with_container(WEB, Mounts=VOLUME)
DB = replace(spec(replicas(1)), Name="shop_db")
WORKER = replace(WRITER, Name="shop_worker", EndpointSpec=None)
NEEDS_DB = {"skep.depends_on": "db"}
SHARED = VolumeOptions(Labels={"skep.volume": "shared"})
HTTP = {"skep.http.port": "80"}


class Shop(Cluster):
    """A cluster with the stack shop."""

    repository = "shop"

    def deploy(self, image: str, *services: ServiceSpec, **options: Any) -> list[str]:
        """Start a deploy; return the messages of the downtime hazards of shop_web."""
        specs = [
            with_container(service, Image=f"{self.repository}:{image}") for service in services
        ]
        request = StackDeployRequest(Spec=StackSpec(Name="shop", Services=specs), **options)
        hazards = self.call(deploy_stack(self.env, request, SYSTEM)).Hazards
        return [
            h.Message for h in hazards if (h.Kind, h.Object) == ("downtime", "service shop_web")
        ]

    def roll_back(self, **options: Any) -> None:
        self.call(roll_back_stack(self.env, "shop", StackRollbackRequest(**options), SYSTEM))

    def list_images(self) -> list[str]:
        serving = (
            task for task in list_running(self, "shop_web") if task.desired_state is S.RUNNING
        )
        return [task.spec.ContainerSpec.Image for task in serving]

    def has_gap(self, seconds: int = 30) -> bool:
        """Let time pass; return whether shop_web was without a serving task at some time."""
        counts = []
        for _ in range(5 * seconds):
            self.wait(0.2)
            counts.append(len(self.list_images()))
        return not min(counts)


@pytest.fixture
def shop() -> Iterator[Shop]:
    shop = Shop()
    yield shop
    violations = shop.disruptions.violations
    shop.close()
    assert violations == []


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("services", "cause"),
    [
        ([WEB], ""),
        ([replace(WEB, UpdateConfig=UpdateConfig(Parallelism=1, Delay=SECOND_NS))], ""),
        ([replace(WRITER, Mode=replicas(2))], ""),
        ([replace(WRITER, Labels=NEEDS_DB), WORKER, DB], ""),
        ([with_container(WEB, Mounts=[replace(VOLUME[0], VolumeOptions=SHARED)])], ""),
        ([WRITER, WORKER], "it writes to the volume data"),
        ([WRITER], "it writes to the volume data"),
        ([WRITER, replace(WORKER, Labels={"skep.depends_on": "web"})], "it writes to the volume"),
        (
            [with_container(WEB, Mounts=[Mount(Source="/srv", Target="/srv")])],
            "it writes to /srv",
        ),
        ([replace(WEB, EndpointSpec=HOST_PORT)], "it has the host port 80/tcp"),
        ([replace(WEB, UpdateConfig=UpdateConfig(Order="stop-first"))], "order is stop-first"),
        ([replace(WEB, Labels={"skep.drain.order": "stop-first"})], "skep.drain.order"),
    ],
)
def test_deploy_and_rollback_have_a_gap_only_where_the_plan_says_so(
    shop: Shop, services: list[ServiceSpec], cause: str
) -> None:
    first = shop.deploy("1", *services)
    shop.wait(30)

    hazards = shop.deploy("2", *services)
    has_gap, images = shop.has_gap(), set(shop.list_images())
    unchanged = shop.deploy("2", *services)
    shop.roll_back()

    assert (has_gap, shop.has_gap(10)) == (bool(cause), bool(cause))
    assert (first, unchanged, images) == ([], [], {"shop:2"})
    assert [cause in message for message in hazards] == [True] * bool(cause)


@pytest.mark.parametrize("count", [1, 2])
def test_volume_of_an_image_has_one_writer_even_in_an_immediate_rollback(
    shop: Shop, count: int
) -> None:
    shop.repository = IMAGE_WITH_VOLUME
    web = replace(WEB, Mode=replicas(count))
    shop.deploy("1", web)
    shop.wait(10)

    hazards = shop.deploy("2", web)
    shop.wait(20)
    shop.roll_back(Immediate=True)

    assert ["it writes to the volume" in message for message in hazards] == [True] * (count == 1)
    assert (shop.has_gap(2), len(shop.list_images())) == (True, count)


@pytest.mark.parametrize("is_named", [True, False])
def test_only_a_named_volume_is_advised_to_get_a_label(shop: Shop, is_named: bool) -> None:
    shop.repository = "shop" if is_named else IMAGE_WITH_VOLUME
    web = WRITER if is_named else WEB
    shop.deploy("1", web)
    shop.wait(10)
    stack = StackSpec(Name="shop", Services=[with_container(web, Image=f"{shop.repository}:2")])

    (hazard,) = shop.call(deploy_stack(shop.env, StackDeployRequest(Spec=stack), SYSTEM)).Hazards

    assert ("skep.volume=shared" in hazard.Remedy) == is_named


def test_database_is_not_advised_to_share_its_volume(shop: Shop) -> None:
    shop.repository = "redis"
    shop.deploy("1", WRITER)
    shop.wait(10)
    stack = StackSpec(Name="shop", Services=[with_container(WRITER, Image="redis:1.1")])

    (hazard,) = shop.call(deploy_stack(shop.env, StackDeployRequest(Spec=stack), SYSTEM)).Hazards

    assert hazard.Remedy == "deploy when a short downtime is acceptable"


def test_single_worker_without_a_port_never_runs_twice(shop: Shop) -> None:
    worker = replace(WEB, EndpointSpec=None)
    shop.deploy("1", worker)
    shop.wait(10)

    assert (shop.deploy("2", worker), shop.has_gap(10)) == ([], True)


def test_stack_with_the_old_defaults_stops_first(shop: Shop) -> None:
    shop.deploy("1", WEB, Defaults=StackDefaults.V0_3)
    shop.wait(10)

    (message,) = shop.deploy("2", WEB)

    assert (message.endswith("by the stack's defaults"), shop.has_gap(10)) == (True, True)


def test_default_order_stops_first_if_no_node_has_room(shop: Shop) -> None:
    placement = Placement(Constraints=["node.id==w1"], MaxReplicas=1)
    web = replace(WEB, TaskTemplate=replace(WEB.TaskTemplate, Placement=placement))
    shop.deploy("1", web)
    shop.wait(10)

    (message,) = shop.deploy("2", web)
    shop.wait(10)

    assert ("--replicas-max-per-node" in message, shop.list_images()) == (True, ["shop:2"])


def test_service_update_keeps_the_default_order_and_waits_for_the_port(shop: Shop) -> None:
    shop.deploy("1", replace(WEB, UpdateConfig=UpdateConfig(Parallelism=1)))
    shop.wait(10)
    service = get_service(shop, "shop_web")

    changed = with_container(service.spec, Image="shop:2")
    shop.call(update_service(shop.env, service.id, service.meta.version_index, changed))

    assert (shop.has_gap(5), shop.list_images()) == (False, ["shop:2"])
    assert PORT_TIMEOUT_LABEL in list_running(shop, "shop_web")[0].service_labels


@pytest.mark.slow_cases
@pytest.mark.parametrize("defaults", StackDefaults)
def test_immediate_rollback_replaces_all_slots_at_once(shop: Shop, defaults: StackDefaults) -> None:
    slow = UpdateConfig(Parallelism=1, Delay=60 * SECOND_NS)
    labels = {**HTTP, "skep.stop-delay": "20s", "skep.max-unavailable": "1"}
    web = replace(WEB, Mode=replicas(3), RollbackConfig=slow, Labels=labels)
    shop.deploy("1", web, Defaults=defaults)
    shop.wait(10)
    shop.deploy("2", web)
    shop.wait(20)
    bad = list_running(shop, "shop_web")

    shop.roll_back(Immediate=True)

    assert (shop.has_gap(1), shop.list_images()) == (False, ["shop:1"] * 3)
    assert {compute_drain_policy(shop.view, task.id) for task in bad} == {
        DrainPolicy(timeout_s=2, waits_for_streams=False)
    }


@pytest.mark.parametrize(
    ("defaults", "labels", "expected"),
    [
        (StackDefaults.V0_3, HTTP, (True, False)),
        (StackDefaults.V0_4, HTTP, (False, False)),
        (StackDefaults.V0_4, {**HTTP, "skep.http.drain": "5m"}, (True, True)),
    ],
)
def test_streams_are_awaited_in_old_stacks_updates_or_by_the_label(
    shop: Shop, defaults: StackDefaults, labels: dict[str, str], expected: tuple[bool, bool]
) -> None:
    web = replace(WEB, Labels=labels)
    shop.deploy("1", web, Defaults=defaults)
    shop.wait(10)
    results = []

    for replace_tasks in (lambda: shop.deploy("2", web), shop.roll_back):
        (old,) = list_running(shop, "shop_web")
        replace_tasks()
        shop.wait(10)
        results.append(compute_drain_policy(shop.view, old.id).waits_for_streams)

    assert tuple(results) == expected


@pytest.mark.parametrize(
    ("order", "labels", "level", "timeout_s"),
    [
        ("stop-first", HTTP, CompatibilityLevel.V0_6, 2),
        ("stop-first", HTTP, CompatibilityLevel.V0_5, 30),
        ("stop-first", {**HTTP, "skep.http.drain": "5m"}, CompatibilityLevel.V0_6, 300),
        ("start-first", HTTP, CompatibilityLevel.V0_6, 30),
    ],
)
def test_open_request_prolongs_no_outage_unless_the_label_asks(
    shop: Shop, order, labels, level, timeout_s
) -> None:
    shop.call(set_level(shop.env, level))
    web = replace(WEB, Labels=labels, UpdateConfig=UpdateConfig(Order=order))
    shop.deploy("1", web)
    shop.wait(10)
    (old,) = list_running(shop, "shop_web")
    timeouts_s = []

    shop.deploy("2", web)
    for _ in range(100):
        timeouts_s.append(compute_drain_policy(shop.view, old.id).timeout_s)
        shop.wait(0.1)

    assert next(filter(None, timeouts_s)) == timeout_s


def test_streams_are_awaited_in_a_rollback_at_an_older_level(shop: Shop) -> None:
    shop.call(set_level(shop.env, CompatibilityLevel.V0_3))
    for version in "12":
        shop.deploy(version, replace(WEB, Labels=HTTP), Defaults=StackDefaults.V0_3)
        shop.wait(10)
    (old,) = list_running(shop, "shop_web")

    shop.roll_back()
    shop.wait(10)

    assert compute_drain_policy(shop.view, old.id).waits_for_streams
