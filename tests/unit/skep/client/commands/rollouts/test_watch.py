"""The exit code and output of `skep rollout status --watch`, against a scripted daemon."""

from __future__ import annotations

import json
from collections.abc import Sequence

import pytest

from skep.client import waiting
from tests.unit.skep.client.commands.rollouts.samples import NO_ROLLOUT, rollout
from tests.unit.skep.client.commands.scripted_daemon import ScriptedResponse, run_scripted


def service(update_state: str, task_state: str) -> list[ScriptedResponse]:
    spec = {"Name": "web", "Mode": {"Replicated": {"Replicas": 1}}}
    return [
        (200, {"ID": "s", "Spec": spec, "UpdateStatus": {"State": update_state}}),
        (200, [{"ID": "t", "Status": {"State": task_state}}]),
    ]


def watch(responses: Sequence[ScriptedResponse], *flags: str) -> int:
    return run_scripted(responses, "rollout", "status", "-w", *flags, "web")


@pytest.fixture(autouse=True)
def _poll_without_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiting, "_POLL_S", 0)


OUTDATED = rollout("aborted", IsOutdated=True)
CASES = {
    "completed after a gate": ([rollout("paused"), rollout("completed")], 0),
    "aborted": ([rollout("holding"), rollout("aborted")], 1),
    "halted": ([rollout("paused", IsHalted=True)], 3),
    "restart": ([None, rollout("holding"), None, (503, {}), rollout("completed")], 0),
    "replaced": ([rollout("holding"), rollout("starting", NewRevision=3)], 1),
    "replaced with all traffic": (
        [rollout("baking"), rollout("starting", StableRevision=2, NewRevision=3)],
        0,
    ),
    "aborted, then updated": ([rollout("holding"), OUTDATED], 1),
    "update that changed no task": ([OUTDATED, *service("", "running")], 0),
    "first deploy": (
        [NO_ROLLOUT, *service("", "starting"), NO_ROLLOUT, *service("", "running")],
        0,
    ),
    "rolling update that paused": ([NO_ROLLOUT, *service("paused", "running")], 3),
    "rolling update that went back": ([OUTDATED, *service("rollback_completed", "running")], 1),
    "removed": ([rollout("holding"), (404, {"message": "service web not found"})], 5),
}


@pytest.mark.parametrize(("responses", "exit_code"), CASES.values(), ids=CASES)
def test_exit_code_is_the_result(responses: list[ScriptedResponse], exit_code: int) -> None:
    assert watch(responses) == exit_code


@pytest.mark.parametrize(("answer", "exit_code"), [(rollout("paused"), 4), (None, 5)])
def test_timeout_ends_the_watch(answer: ScriptedResponse, exit_code: int) -> None:
    assert watch([answer], "--timeout", "1ms") == exit_code


def test_watch_without_timeout_gives_up_on_a_daemon_that_stays_away(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(waiting, "_MAX_OUTAGE_S", 0)

    assert watch([None]) == 5


def test_json_has_a_line_for_each_state(capsys: pytest.CaptureFixture[str]) -> None:
    responses = [rollout("holding"), rollout("holding"), rollout("paused")]

    assert watch(responses, "--json", "--until-paused") == 0
    lines = capsys.readouterr().out.splitlines()
    assert [json.loads(line)["State"] for line in lines] == ["holding", "paused"]


def test_stale_status_does_not_end_watch() -> None:
    assert watch([rollout("completed", IsStale=True), rollout("aborted")]) == 1


@pytest.mark.parametrize(("flags", "lines"), [((), 5), (("--json",), 2)])
def test_changing_numbers_are_printed_only_with_a_change_of_state(
    flags: tuple[str, ...], lines: int, capsys: pytest.CaptureFixture[str]
) -> None:
    responses = [
        rollout(state, Sides=[{"Side": "canary", "WantedShare": 5, "Requests": requests}])
        for requests, state in enumerate(["holding", "holding", "holding", "completed"])
    ]

    assert watch(responses, *flags) == 0
    assert len(capsys.readouterr().out.splitlines()) == lines


def test_watch_says_once_that_the_daemon_answers_again(capsys) -> None:
    paused, outage = rollout("paused"), (503, {"message": "no leader"})

    assert watch([paused, outage, outage, paused, paused, rollout("completed")]) == 0

    assert capsys.readouterr().err.splitlines() == [
        "skep rollout status: no leader; trying again",
        "skep rollout status: the daemon answers again; still waiting",
    ]
