"""The order in which a drain replaces a task."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.orchestrator.core.overlap import explain_stop_first
from manager.services.core.labels import check_service_labels
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.services import DRAIN_ORDER
from skep.api.types.cluster_networks import EndpointSpec, PortConfig
from skep.api.types.containers import Mount
from skep.api.types.services import ServiceSpec, UpdateConfig
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.core.world import GLOBAL, replicas, spec

WEB = replace(spec(replicas(1)), EndpointSpec=EndpointSpec(Ports=[PortConfig(TargetPort=80)]))
START_FIRST = replace(WEB, Labels={DRAIN_ORDER.name: "start-first"})
VOLUME = Mount(Type="volume", Source="data", Target="/data")
BIND = Mount(Type="bind", Source="/srv", Target="/data")


@pytest.mark.parametrize(
    ("service", "reason"),
    [
        (WEB, ""),
        (spec(replicas(1)), "it has no port and no network"),
        (spec(replicas(1), update=UpdateConfig(Order="start-first")), ""),
        (replace(WEB, UpdateConfig=UpdateConfig()), "its update order is stop-first"),
        (replace(START_FIRST, UpdateConfig=UpdateConfig()), ""),
        (
            replace(WEB, Labels={DRAIN_ORDER.name: "stop-first"}),
            f"its label {DRAIN_ORDER} is stop-first",
        ),
        (with_container(START_FIRST, Mounts=[VOLUME]), "it writes to the volume data"),
        (with_container(WEB, Mounts=[replace(VOLUME, ReadOnly=True)]), ""),
        (with_container(WEB, Mounts=[Mount(Type="volume", Target="/cache")]), ""),
        (with_container(WEB, Mounts=[BIND]), "it writes to /srv"),
        (with_container(START_FIRST, Mounts=[BIND]), ""),
        (with_container(WEB, Mounts=[replace(BIND, Source="/run/app.sock")]), ""),
    ],
)
def test_order_follows_mounts_label_and_update_order(service: ServiceSpec, reason: str) -> None:
    assert explain_stop_first(service, service.TaskTemplate) == reason


def test_volume_of_the_old_task_counts_too() -> None:
    old = with_container(WEB, Mounts=[VOLUME]).TaskTemplate

    assert explain_stop_first(WEB, old) == "it writes to the volume data"


@pytest.mark.parametrize(
    ("service", "message"),
    [
        (replace(WEB, Labels={DRAIN_ORDER.name: "first"}), "write start-first or stop-first"),
        (replace(START_FIRST, Mode=GLOBAL), "only the tasks of replicated services"),
        (with_container(START_FIRST, Mounts=[VOLUME]), "two tasks could write to the volume data"),
    ],
)
def test_label_that_a_drain_cannot_follow_is_refused(service: ServiceSpec, message: str) -> None:
    with pytest.raises(InvalidSpec, match=message):
        check_service_labels(service, [])


def test_old_compatibility_level_starts_first_only_with_the_label() -> None:
    labelled = replace(WEB, Labels={"skep.drain.order": "start-first"})

    assert "0.2.0" in explain_stop_first(WEB, WEB.TaskTemplate, requires_opt_in=True)
    assert explain_stop_first(labelled, WEB.TaskTemplate, requires_opt_in=True) == ""
