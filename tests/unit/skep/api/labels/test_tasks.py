"""Task labels are updated and rolled back with the template, and keep tasks off older nodes."""

from __future__ import annotations

from collections import Counter

import pytest
from msgspec.structs import replace

from manager.services.revisions import roll_back_to_revision
from manager.services.update import roll_back_service
from manager.state.objects.rollout import RolloutState
from skep.api.access.principal import SYSTEM
from skep.api.labels.tasks import WIRE_VERSION_LABEL, get_min_wire_version, with_task_labels
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec
from skep.api.wire_version import build_version_plugins
from tests.fakes.service_cluster import ServiceCluster, service_cluster
from tests.unit.manager.conftest import leaders  # noqa: F401 - a fixture
from tests.unit.manager.orchestrator.core.world import replicas, spec
from tests.unit.manager.scheduler.core.samples import (
    assigned_nodes,
    decide,
    new_scheduler,
    node,
    reasons,
    tasks,
)

LABEL = "skep.secrets.change-signal"
CANARY = {"skep.rollout.strategy": "canary", "skep.rollout.steps": "25:pause"}


def labelled(value: str, **labels: str) -> ServiceSpec:
    return replace(
        spec(replicas(4)), Labels={"skep.secrets.change-mode": "signal", LABEL: value, **labels}
    )


def count_values(cluster: ServiceCluster, service_id: str) -> Counter[str]:
    return Counter(task.service_labels[LABEL] for task in cluster.running(service_id))


def test_task_labels_are_replaced_and_other_labels_are_kept() -> None:
    labels = with_task_labels({"team": "a", "skep.identity.file": "1"}, {"team": "b", LABEL: "HUP"})

    assert labels == {"team": "a", LABEL: "HUP"}


@pytest.mark.parametrize(
    ("labels", "expected"),
    [
        ({"team": "a"}, 1),
        ({LABEL: "HUP"}, 2),
        ({"skep.secrets.env.A": "key"}, 2),
        ({"skep.secrets.env-file": "key"}, 3),
        ({"skep.secrets.owner": "stored by release 0.2"}, 1),
        ({WIRE_VERSION_LABEL: "2"}, 2),
        ({WIRE_VERSION_LABEL: "two"}, 1),
    ],
)
def test_labels_decide_the_wire_version(labels: dict[str, str], expected: int) -> None:
    assert get_min_wire_version(TaskSpec(), labels) == expected


def test_task_with_a_task_label_avoids_older_nodes() -> None:
    web = [replace(task, service_labels={LABEL: "HUP"}) for task in tasks("web", 1)]
    old, new = node("old"), node("new", plugins=build_version_plugins())

    assert assigned_nodes(decide(new_scheduler([old, new], web))) == {"web.1": "new"}
    assert reasons(decide(new_scheduler([old], web))) == {
        "web.1": "no suitable node (this task is too new for the Skep version of 1 node)"
    }


@pytest.mark.usefixtures("leaders")
async def test_change_replaces_tasks_and_a_rollback_to_a_revision_restores_the_label() -> None:
    async with service_cluster() as cluster:
        service_id = await cluster.create(labelled("HUP"))
        await cluster.settle(lambda: count_values(cluster, service_id) == {"HUP": 4})
        await cluster.change(service_id, labelled("USR1", team="a"))
        await cluster.settle(lambda: count_values(cluster, service_id) == {"USR1": 4})

        await roll_back_to_revision(cluster.cluster.env, service_id, 1, SYSTEM)
        await cluster.settle(lambda: count_values(cluster, service_id) == {"HUP": 4})

        assert cluster.service(service_id).spec.Labels == labelled("HUP", team="a").Labels


@pytest.mark.usefixtures("leaders")
async def test_change_is_a_canary_and_an_abort_restores_the_label() -> None:
    async with service_cluster() as cluster:
        service_id = await cluster.create(labelled("HUP", **CANARY))
        await cluster.settle(lambda: count_values(cluster, service_id) == {"HUP": 4})
        stable_ids = {task.id for task in cluster.running(service_id)}
        await cluster.change(service_id, labelled("USR1", **CANARY))
        await cluster.settle(
            lambda: cluster.store.view().rollouts.require(service_id).state is RolloutState.PAUSED
        )
        assert count_values(cluster, service_id) == {"HUP": 4, "USR1": 1}

        version = cluster.service(service_id).meta.version_index
        await roll_back_service(cluster.cluster.env, service_id, version)
        await cluster.settle(lambda: count_values(cluster, service_id) == {"HUP": 4})

        assert {task.id for task in cluster.running(service_id)} == stable_ids
        assert cluster.service(service_id).spec.Labels[LABEL] == "HUP"


@pytest.mark.usefixtures("leaders")
async def test_other_spelling_of_a_value_changes_nothing() -> None:
    async with service_cluster() as cluster:
        service_id = await cluster.create(labelled("HUP"))
        before = cluster.service(service_id).spec

        await cluster.change(service_id, labelled("HUP", **{"skep.secrets.change-mode": "Signal"}))

        assert cluster.service(service_id).spec == before
