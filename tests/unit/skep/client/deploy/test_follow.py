"""The exit codes and messages of the waits of `skep stack`, against a scripted daemon."""

from __future__ import annotations

import re

import pytest

from skep.client import waiting
from tests.unit.skep.client.commands.scripted_daemon import ScriptedResponse, run_scripted
from tests.unit.skep.client.deploy.harness import NOT_FOUND, status


@pytest.fixture(autouse=True)
def _poll_without_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiting, "_POLL_S", 0)


@pytest.mark.parametrize(
    ("responses", "flag", "exit_code"),
    [
        ([status("paused", "paused"), status("deployed")], "--watch", 0),
        ([status("deploying"), status("paused", "paused")], "--until-paused", 0),
        ([status("paused", "halted")], "--until-paused", 3),
        ([status("deploying"), None, (503, {}), status("deployed")], "--watch", 0),
        ([status("rolling_back"), status("rolled_back")], "--watch", 1),
        ([status("rollback_failed")], "--watch", 1),
        ([status("superseded")], "--watch", 1),
        ([status("deploying"), NOT_FOUND], "--watch", 1),
        ([NOT_FOUND], "--watch", 5),
        ([status("deploying")], "--timeout=10ms", 4),
    ],
)
def test_wait_ends_with_the_result(responses: list, flag: str, exit_code: int) -> None:
    assert run_scripted(responses, "stack", "status", flag, "shop") == exit_code


def watched(watch_state: str, state: str = "deployed") -> ScriptedResponse:
    _, body = status(state)
    time = "2026-03-02T09:24:07Z"
    watch = {"State": watch_state, "StartedAt": time, "EndsAt": time, "Reason": "a reason"}
    body["Revision"]["Watch"] = watch
    return 200, body


@pytest.mark.parametrize(
    ("last", "flag", "exit_code", "text"),
    [
        (watched("watching"), "--watch", 0, "It is watched until 2026-03-02"),
        (watched("cancelled"), "--watch", 0, "was cancelled"),
        (watched("failed"), "--watch", 1, "It failed in its watch period"),
        (watched("passed"), "--until-stable", 0, "It passed its watch period"),
        (watched("cancelled"), "--until-stable", 1, ": a reason"),
        (watched("failed", "rolled_back"), "--until-stable", 1, "the stack was rolled back"),
        (status("deployed"), "--until-stable", 0, "It has no watch period"),
    ],
)
def test_only_until_stable_waits_for_the_watch_period(
    last: ScriptedResponse, flag: str, exit_code: int, text: str, capsys: pytest.CaptureFixture[str]
) -> None:
    first = watched("watching") if flag == "--until-stable" else status("deploying")

    assert run_scripted([first, last], "stack", "status", flag, "shop") == exit_code
    assert text in capsys.readouterr()[exit_code]


def test_quiet_wait_prints_only_the_failure_and_escapes_it(
    capsys: pytest.CaptureFixture[str],
) -> None:
    responses = [status("deploying", "starting"), status("rolled_back", reason="\x1b[2J")]

    run_scripted(responses, "stack", "status", "-wq", "shop")

    assert tuple(capsys.readouterr()) == (
        "",
        "Revision 2 of stack shop has failed, and the stack was rolled back: \\x1b[2J\n",
    )


def test_refused_pull_names_the_flag_for_credentials(capsys: pytest.CaptureFixture[str]) -> None:
    responses = [status("rolled_back", reason="no basic auth credentials")]

    run_scripted(responses, "stack", "status", "-wq", "shop")

    assert capsys.readouterr().err.endswith("deploy with --with-registry-auth.\n")


def test_rollback_of_a_deploy_in_progress_succeeds_once_that_is_rolled_back(
    capsys: pytest.CaptureFixture[str],
) -> None:
    states = [status(state, reason="aborted by root") for state in ("rolling_back", "rolled_back")]
    responses = [(200, []), (200, {"Revision": 2, "IsAborted": True}), *states]

    assert run_scripted(responses, "stack", "rollback", "shop") == 0
    output, errors = capsys.readouterr()
    assert output.endswith("Revision 2 of stack shop was rolled back: aborted by root\n")
    assert "failed" not in output + errors


@pytest.mark.parametrize(("responses", "exit_code"), [([(200, []), None], 5), ([(503, {})], 1)])
def test_outcome_is_unknown_only_once_the_request_was_sent(responses: list, exit_code: int) -> None:
    assert run_scripted(responses, "stack", "rollback", "shop") == exit_code


def failure(state: str, service_state: str | None = None, **task: str) -> ScriptedResponse:
    _, body = status(state, service_state, reason="service web: a task failed: exit (1)")
    body["Revision"]["Errors"] = ["web.1.a: exit (1)", "db.1.b: no such image"]
    body["Services"][0]["Message"] = "a task failed: exit (1)" if service_state else ""
    body["FailedTasks"] = [{"Name": "web.1.a", "Node": "node1", "Error": "exit (1)", **task}]
    return 200, body


def test_failure_prints_its_reason_once_and_the_last_output(
    capsys: pytest.CaptureFixture[str],
) -> None:
    result = failure("rolled_back", Log="one\n\x1b[2Jtwo", HealthOutput="refused")
    responses = [failure("deploying", "failed"), failure("rolling_back"), result]

    run_scripted(responses, "stack", "status", "-w", "shop")

    output, errors = capsys.readouterr()
    assert "exit (1)" not in output
    assert errors.splitlines() == [
        "Revision 2 of stack shop has failed, and the stack was rolled back: "
        "service web: a task failed: exit (1)",
        "  web.1.a on node1",
        "    last lines of its log:",
        "    | one",
        "    | \\x1b[2Jtwo",
        "    last health check:",
        "    | refused",
        "  db.1.b: no such image",
    ]


def test_wait_that_ends_during_the_rollback_prints_the_reason(
    capsys: pytest.CaptureFixture[str],
) -> None:
    responses = [failure("rolling_back", Log="(hidden)")]

    assert run_scripted(responses, "stack", "status", "--timeout=10ms", "shop") == 4
    errors = capsys.readouterr().err
    assert "a task failed: exit (1)" in errors
    assert "you lack the right to read logs" in errors


@pytest.mark.parametrize(
    ("level", "pattern"),
    [("0.3.0", "web: starting\nweb: ready\n"), ("0.4.0", r"\[0:\d\d\] web: ready\n")],
)
def test_log_has_timed_lines_only_from_level_0_4(
    level: str, pattern: str, capsys: pytest.CaptureFixture[str]
) -> None:
    responses = [status("deploying", "starting"), status("deploying", "ready"), status("deployed")]

    run_scripted(responses, "stack", "status", "-w", "shop", level=level)

    assert re.fullmatch(
        f"{pattern}Revision 2 of stack shop is deployed.\n", capsys.readouterr().out
    )


def test_timed_log_has_the_reason_of_a_failure_once(capsys: pytest.CaptureFixture[str]) -> None:
    responses = [failure("deploying", "failed"), failure("rolling_back"), failure("rolled_back")]

    run_scripted(responses, "stack", "status", "-w", "shop", level="0.4.0")

    assert [text.count("exit (1)") for text in capsys.readouterr()] == [0, 1]


def test_repeated_log_line_is_printed_once(capsys: pytest.CaptureFixture[str]) -> None:
    result = failure("rolled_back", Log="start\n" + "refused\n" * 18 + "start")

    run_scripted([result], "stack", "status", "-w", "shop")

    quoted = [line for line in capsys.readouterr().err.splitlines() if line.startswith("    |")]
    assert quoted == ["    | start", "    | refused (18 times)", "    | start"]
