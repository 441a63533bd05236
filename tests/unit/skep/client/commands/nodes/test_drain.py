"""`skep node drain`: its plan, its hazards and its exit codes."""

from __future__ import annotations

import pytest

from skep.client.main import main
from tests.unit.skep.client.commands.scripted_daemon import run_scripted

HAZARD = {"Kind": "data", "Object": "service db", "Message": "it is lost", "Remedy": "adopt it"}
MOVE = {"Step": 1, "ID": "t", "Name": "db.1", "From": "a", "To": "b", "Action": "stop-first"}
HAZARD_LINES = "Warning (data): service db: it is lost\n  Remedy: adopt it\n"


@pytest.fixture
def daemon(scripted_daemon):
    for name in "ab":
        scripted_daemon.responses[f"/nodes/{name}"] = {"ID": f"id-{name}"}
    scripted_daemon.responses["/nodes/id-a/drain/plan"] = {"Hazards": [HAZARD], "Moves": [MOVE]}
    scripted_daemon.responses["/nodes/id-a/drain"] = {"State": "complete", "Message": "empty"}
    return scripted_daemon


def test_dry_run_prints_the_plan_of_all_nodes_and_starts_no_drain(daemon, capsys) -> None:
    assert main(["node", "drain", "--dry-run", "--deadline=1s", "a", "b"]) == 0

    output = capsys.readouterr()
    assert output.err == HAZARD_LINES
    assert output.out.splitlines()[1].split() == ["1", "db.1", "a", "b", "stops", "first"]
    assert daemon.requests[2:] == ["GET /nodes/id-a/drain/plan?with=id-b&deadline=1000000000"]


def test_drain_prints_the_hazards_before_it_starts_also_if_quiet(daemon, capsys) -> None:
    assert main(["node", "drain", "--quiet", "a"]) == 0

    assert capsys.readouterr().err == HAZARD_LINES
    assert daemon.requests[1:3] == ["GET /nodes/id-a/drain/plan", "POST /nodes/id-a/drain"]


def test_manager_without_plans_refuses_a_dry_run_and_still_drains(daemon, capsys) -> None:
    del daemon.responses["/nodes/id-a/drain/plan"]

    assert main(["node", "drain", "--dry-run", "a"]) == 1
    assert "too old for `skep node drain --dry-run`" in capsys.readouterr().err
    assert "POST /nodes/id-a/drain" not in daemon.requests
    assert main(["node", "drain", "a"]) == 0


def test_service_that_waits_for_its_home_is_no_success(daemon, capsys) -> None:
    daemon.responses["/nodes/id-a/drain"]["WaitingServices"] = ["db"]

    assert main(["node", "drain", "a"]) == 3
    advice = "down until `skep node activate a`, or `skep node drain --move-data a`: db"
    assert advice in capsys.readouterr().out


@pytest.mark.parametrize("flags", [[], ["--dry-run"]])
def test_user_who_may_not_drain_is_refused_before_any_data_moves(daemon, capsys, flags) -> None:
    daemon.responses["/access/can-i"] = {"IsAllowed": False, "Reason": "bob lacks the role admin"}

    assert main(["node", "drain", "--move-data", *flags, "a"]) == 1

    assert "permission denied: bob lacks the role admin" in capsys.readouterr().err
    assert daemon.requests == ["GET /nodes/a", "GET /access/can-i?verb=update&kind=node"]


def test_output_ends_with_the_tasks_that_are_down_even_if_it_has_named_them(capsys) -> None:
    pending = {"PendingTasks": [{"ID": "t", "Name": "db.1", "Reason": "no node"}]}
    states = [pending | {"State": state} for state in ("moving", "moving", "complete")]
    responses = [(200, body) for body in ({"ID": "id-a"}, {"Hazards": [], "Moves": []}, *states)]

    assert run_scripted(responses, "node", "drain", "a") == 0

    assert capsys.readouterr().out.endswith("db.1 is not running: no node\n")
