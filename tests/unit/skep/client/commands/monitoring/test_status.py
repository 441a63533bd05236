"""`skep status` where no leader answers: the node's own view."""

import json
import threading
from urllib.parse import parse_qs, urlsplit

import pytest

from skep.api.swarm_errors import ManagerRequired
from skep.client.commands.monitoring import status
from skep.client.main import main
from tests.fakes.scripted_daemon import ScriptedDaemon
from tests.unit.skep.client.commands.monitoring.samples import CLOSED, HEALTHY, report
from tests.unit.skep.client.commands.scripted_daemon import run_scripted

ON_A_WORKER = 503, {"message": "This node is not a swarm manager."}


@pytest.fixture(autouse=True)
def _keep_the_order_of_requests(monkeypatch):
    monkeypatch.setattr(status, "_SLOW_RESPONSE_S", 60)


def test_worker_names_the_peers_that_it_cannot_reach(capsys):
    assert run_scripted([ON_A_WORKER, report(("path-blocked", CLOSED))], "status") == 1

    output = capsys.readouterr()
    assert CLOSED in output.out
    assert "not a swarm manager" in output.err


def test_healthy_worker_does_not_vouch_for_the_cluster(capsys):
    assert run_scripted([ON_A_WORKER, HEALTHY], "status") == 1

    assert capsys.readouterr().out == ""


@pytest.mark.parametrize(
    ("health", "expected"),
    [
        (HEALTHY, "This worker reports no problems of its own."),
        ((403, {"message": "denied"}), "This worker could not be checked: see `skep doctor`."),
    ],
)
def test_worker_says_whether_it_was_checked(capsys, health, expected):
    assert run_scripted([(503, {"message": ManagerRequired().message}), health], "status") == 1

    assert capsys.readouterr().err.splitlines()[-1] == expected


def test_manager_without_a_leader_adds_its_broken_paths(capsys):
    overview = {
        **report(("no-leader", "no leader: unreachable: m2"))[1],
        "IsStale": True,
        "Nodes": 3,
        "Services": 0,
        "Counts": {"error": 1, "warning": 0, "waiting": 0, "progress": 0},
        "Changes": [],
    }
    own = report(("no-session", "it has no session"), ("path-blocked", CLOSED))

    assert run_scripted([(200, overview), own], "status") == 1

    errors = [line for line in capsys.readouterr().out.splitlines() if "error" in line]
    assert [line.partition(": ")[2] for line in errors] == ["no leader: unreachable: m2", CLOSED]


def test_manager_that_hangs_is_named(scripted_daemon: ScriptedDaemon, monkeypatch, capsys):
    monkeypatch.setattr(status, "_SLOW_RESPONSE_S", 0)
    monkeypatch.setattr(status, "_MANAGER_GRACE_PERIOD_S", 0)
    released = threading.Event()
    scripted_daemon.responses = {
        "/cluster/overview": lambda _: released.wait(),
        "/skep/health": report(("manager-silent", "its own manager is unreachable"))[1],
    }
    try:
        assert main(["status", "-H", scripted_daemon.url]) == 1
    finally:
        released.set()

    assert "its own manager is unreachable" in capsys.readouterr().out


def build_overview(**details):
    problem = {"Level": "error", "Reason": "exited", "Kind": "service", "Name": "web"}
    return 200, {
        "IsStale": False,
        "Nodes": 1,
        "Services": 1,
        "Counts": {"error": 1, "warning": 0, "waiting": 0, "progress": 0},
        "Problems": [
            {**problem, "Message": "down", "Command": "x", "After": "a deploy", "TaskID": "t"}
            | details
        ],
        "Changes": [],
    }


@pytest.mark.parametrize(
    ("level", "responses", "details"),
    [
        ("0.3.0", [], []),
        ("0.4.0", [build_overview(Output=["\x1b[2Jfatal"])], ["after a deploy", "| \\x1b[2Jfatal"]),
        ("0.4.0", [(500, {"message": "no audit log"})], ["after a deploy"]),
    ],
)
def test_details_are_escaped_and_need_the_level(level, responses, details, capsys):
    assert run_scripted([build_overview(), *responses], "status", level=level) == 1

    lines = [line.strip() for line in capsys.readouterr().out.splitlines()]
    assert lines[3:-2] == ["error     service/web: down", *details, "$ x"]


def test_second_request_names_its_findings_and_changes_only_their_output(scripted_daemon, capsys):
    def respond(handler):
        details = {"Message": "", "Output": ["fatal"]} if "output" in handler.path else {}
        handler.send_response_only(200)
        handler.end_headers()
        handler.wfile.write(json.dumps(build_overview(**details)[1]).encode())

    scripted_daemon.responses = {
        "/cluster/overview": respond,
        "/cluster/compatibility": {"Level": "0.4.0"},
    }

    assert main(["status", "-H", scripted_daemon.url]) == 1

    lines = [line.strip() for line in capsys.readouterr().out.splitlines()]
    assert lines[3:6] == ["error     service/web: down", "after a deploy", "| fatal"]
    assert parse_qs(urlsplit(scripted_daemon.requests[-1]).query)["finding"] == ["t,exited,"]


def build_response(*problems, **fields):
    counts = {"error": 0, "warning": len(problems), "waiting": 0, "progress": 0}
    overview = {"IsStale": False, "Nodes": 2, "Services": 1, "Counts": counts, "Changes": []}
    return 200, overview | {"Problems": problems} | fields


UNKNOWN = {"Level": "warning", "Message": "m", "Command": "c", "IsUnknown": True, "NodeID": "n"}
SILENT_NODE = UNKNOWN | {"Kind": "node", "Name": "w1", "Reason": "node-silent", "IsCause": True}
UNKNOWN_TASKS = UNKNOWN | {"Kind": "service", "Name": "web", "Reason": "tasks-unknown"}


def test_evidence_that_is_about_to_arrive_is_awaited(monkeypatch, capsys):
    monkeypatch.setattr(status, "_EVIDENCE_POLL_S", 0)
    monkeypatch.setattr(status, "_EVIDENCE_WAIT_S", 600)

    responses = [build_response(SILENT_NODE), build_response()]
    assert run_scripted(responses, "status", level="0.5.0") == 0

    assert "Nothing is wrong." in capsys.readouterr().out


@pytest.mark.parametrize(
    ("is_grouped", "expected"),
    [
        (False, "Wrong: warning node/w1: m $ c warning service/web: m $ c"),
        (
            True,
            "Checks: 1 unknown. Some evidence is missing. "
            "Wrong: unknown node/w1: m $ c - service/web: m",
        ),
    ],
)
def test_missing_evidence_fails(monkeypatch, capsys, is_grouped, expected):
    monkeypatch.setattr(status, "_EVIDENCE_WAIT_S", 0)
    checks = [{"Name": "services", "State": "unknown"}]
    response = build_response(SILENT_NODE, UNKNOWN_TASKS, IsGrouped=is_grouped, Checks=checks)

    assert run_scripted([response], "status", level="0.5.0") == 1

    words = " ".join(capsys.readouterr().out.split())
    assert words == f"Nodes: 2. Services: 1. {expected} Nothing is changing."


@pytest.mark.parametrize(("reason", "code"), [("node-disconnected", 0), ("check-failed", 1)])
def test_older_level_fails_only_for_a_check_that_cannot_run(reason, code):
    checks = [{"Name": "services", "State": "unknown"}]
    response = build_response(SILENT_NODE | {"Reason": reason}, Checks=checks)

    assert run_scripted([response], "status", level="0.4.0") == code


@pytest.mark.parametrize("is_problem", [False, True])
def test_problem_that_is_given_as_advice_is_not_called_nothing(capsys, is_problem):
    advice = {"Reason": "r", "Names": [], "Message": "m", "Command": "c", "IsProblem": is_problem}

    assert run_scripted([build_response(Advice=[advice])], "status", level="0.4.0") == 0

    assert ("Nothing is wrong." in capsys.readouterr().out) is not is_problem
