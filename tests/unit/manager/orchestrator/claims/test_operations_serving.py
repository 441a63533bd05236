"""A task whose node is down for the managers, but which still serves with its data."""

from __future__ import annotations

from functools import partial

import pytest
from msgspec.structs import replace

from manager.orchestrator.claims.operations import list_claims, move_claim, release_claim
from manager.services.create import create_service
from manager.state.queries.node_status import mark_down, mark_unreachable
from tests.stateful.invariants import live_tasks
from tests.stateful.machine import ClusterMachine
from tests.stateful.specs import KINDS
from tests.unit.manager.monitoring.overview.core.shop import list_findings
from tests.unit.manager.orchestrator.core.world import replicas

REMEDY = "start that node's daemon, or let it reach the managers"


@pytest.fixture
def cluster():
    cluster = ClusterMachine().cluster
    spec = replace(KINDS["stateful"], Name="db", Mode=replicas(1))
    cluster.call(create_service(cluster.env, spec))
    cluster.wait(2)
    yield cluster
    cluster.close()


@pytest.fixture
def home(cluster):
    """Return the node with the data, whose daemon is away."""
    node_id = list_claims(cluster.env)[0].NodeID
    cluster.cut_off(node_id, loses_power=False)
    cluster.call(cluster.leader.change_node(node_id, partial(mark_down, is_serving=True)))
    cluster.wait(1)
    return node_id


def get_reason(cluster):
    tasks = live_tasks(cluster.view, cluster.services[0])
    (reason,) = (task.status.Err for task in tasks if not task.node_id)
    return reason


def test_replacement_says_that_the_task_still_serves(cluster, home):
    assert get_reason(cluster) == (
        f"waits for the volume data-1 on host-{home}, which is down, but db.1 still serves there: "
        f"{REMEDY}"
    )


def test_status_does_not_know_whether_the_task_has_crashed(cluster, home):
    (finding,) = list_findings(cluster.env, "service")

    assert (finding.IsUnknown, finding.Level, finding.Reason, finding.Message) == (
        True,
        "warning",
        "node-down",
        f"host-{home} is down, so the state of db.1 is unknown. It still gets traffic: {REMEDY}",
    )


def test_claim_is_running(cluster, home):
    (claim,) = list_claims(cluster.env)

    reason = f"its node is down, but db.1 still serves there: {REMEDY}"
    assert (claim.State, claim.Reason) == ("running", reason)


def test_texts_follow_when_the_node_stops_serving(cluster, home):
    cluster.call(cluster.leader.change_node(home, mark_unreachable))
    cluster.wait(1)

    reason = f"waits for the volume data-1 on host-{home}, which is down"
    (finding,) = list_findings(cluster.env, "service")
    assert (get_reason(cluster), finding.Message) == (reason, f"0 of 1 tasks run: {reason}")
    assert cluster.call(release_claim(cluster.env, "db.1")) == []


@pytest.mark.parametrize("verb", ["move", "release"])
def test_giving_up_the_home_warns_of_the_serving_task(cluster, home, verb):
    other = next(node_id for node_id in cluster.agents if node_id != home)
    env = cluster.env

    (warning,) = cluster.call(
        move_claim(env, "db.1", other) if verb == "move" else release_claim(env, "db.1")
    )

    assert warning.startswith(f"db.1 still serves with its data on host-{home}, ")
    assert home not in [claim.NodeID for claim in list_claims(env)]
