"""`skep service scale` succeeds only when the tasks run, against a scripted daemon."""

from __future__ import annotations

import pytest

from skep.client import waiting
from skep.client.commands.services import scale as service_scale
from tests.unit.skep.client.commands.scripted_daemon import run_scripted
from tests.unit.skep.client.commands.services.samples import nodes, task, tasks

UPDATED = (200, {})


def service(replicas: int):
    spec = {"Name": "web", "Mode": {"Replicated": {"Replicas": replicas}}}
    return 200, {"ID": "s", "Spec": {**spec, "UpdateConfig": {"Monitor": 1}}}


def scale(count: int, before, *polls) -> int:
    responses = [service(9), before, UPDATED]
    for poll in polls:
        responses += [service(count), *poll]
    return run_scripted(responses, "service", "scale", f"web={count}")


@pytest.fixture(autouse=True)
def _no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiting, "_POLL_S", 0)
    monkeypatch.setattr(service_scale, "_MAX_OBSTACLE_S", 0)


def test_new_task_must_outlast_the_monitor_period_despite_earlier_failures() -> None:
    old = [task(name, 1, "failed", "shutdown") for name in "abc"]
    starting, running = tasks(*old, task("d", 1, "starting")), tasks(*old, task("d", 1))

    assert scale(1, tasks(*old), [starting], [running], [running]) == 0


def test_surplus_task_must_stop_unless_its_node_is_down() -> None:
    both = tasks(task("a", 1), task("b", 2))
    stopping = tasks(task("a", 1), task("b", 2, desired="remove"))

    assert scale(1, both, [both], [stopping, nodes("ready")], [stopping, nodes("down")]) == 0


@pytest.mark.parametrize(
    ("after", "reason"),
    [
        ([task(n, 1, "failed", "shutdown", "exit (3)") for n in "abc"], "keep failing: exit (3)"),
        ([task("a", 1, "pending", error="no suitable node")], "no suitable node"),
        ([task("a", 1, "complete", "shutdown")], "is not restarted"),
    ],
)
def test_count_that_cannot_be_reached_fails_with_the_reason(after, reason, capsys) -> None:
    assert scale(1, tasks(), [tasks(*after)]) == 1
    assert reason in capsys.readouterr().err


def test_later_change_of_the_count_fails_the_wait(capsys) -> None:
    responses = [service(1), tasks(), UPDATED, service(5)]

    assert run_scripted(responses, "service", "scale", "web=2") == 1
    assert "has scaled it to 5" in capsys.readouterr().err


def test_concurrent_update_is_retried_and_detach_does_not_wait(capsys) -> None:
    stale = (500, {"message": "rpc error: code = Unknown desc = update out of sequence"})
    responses = [service(1), tasks(), stale, service(1), tasks(), UPDATED]

    assert run_scripted(responses, "service", "scale", "-d", "web=2") == 0
    assert tuple(capsys.readouterr()) == ("web scaled to 2\n", "")
