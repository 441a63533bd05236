"""`skep status` names a long upgrade as the cause of its stop, and suggests no way out of it."""

import pytest

from manager.monitoring.overview.core.cluster import Voter
from manager.monitoring.overview.core.overview import build_overview
from manager.reporting.traffic_verdicts import ERROR_RATE, TrafficProblem
from skep.api.types.monitoring.overview import FindingLevel
from skep.process.times import HOUR_NS
from tests.fakes.observations import observe
from tests.unit.manager.data.major_upgrades.world import single
from tests.unit.manager.orchestrator.claims.world import app

pytestmark = pytest.mark.slow
STOP = "the stop for the upgrade of shop_db"


@pytest.fixture
def failing_since_ns(world, monkeypatch):
    """Upgrade until the stop has lasted 150 s of the announced 200, and return the time."""
    monkeypatch.setattr("tests.unit.manager.data.major_upgrades.world.LOAD_S", 200)
    world.install(single(17), app("web"))
    world.start_upgrade(single(18), app("web", image="v2"))
    world.wait(190)
    world.wait_for("old server alone")
    world.wait(150)
    return world.env.store.now_ns()


def list_errors(world, started_ns, later_ns=0):
    problem = TrafficProblem(
        reason=ERROR_RATE, level=FindingLevel.ERROR, started_ns=started_ns, message="errors"
    )
    problems = {world.get("web").id: [problem]}
    observed = observe(
        world.view, voters=[Voter("m1", is_reachable=True)], traffic_problems=problems
    )
    overview = build_overview(world.view, observed, world.env.store.now_ns() + later_ns)
    return [f for f in overview.Problems if f.Kind in ("service", "volume")]


def test_announced_stop_explains_all_errors_and_is_stuck_only_when_overdue(world, failing_since_ns):
    errors = list_errors(world, failing_since_ns)

    assert [(f.Name, f.Level, f.After.partition(",")[0]) for f in errors] == [
        ("shop_db", "error", STOP),
        ("shop_web", "error", STOP),
    ]
    assert "operation-stuck" in [f.Reason for f in list_errors(world, failing_since_ns, HOUR_NS)]


def test_errors_of_the_stop_suggest_no_rollback_of_the_finished_upgrade(world, failing_since_ns):
    world.settle()

    [error] = list_errors(world, failing_since_ns)

    assert (error.Message, error.After.partition(",")[0]) == ("errors", STOP)
