"""The lines that a log gets for a deploy."""

from __future__ import annotations

import msgspec

from skep.api.types.deploys.stacks import StackStatus
from skep.client.core.deploy_progress import DeployTracker
from tests.unit.skep.client.deploy.harness import status


def log(*steps: tuple[float, str, str | None, str | dict]) -> list[str]:
    tracker, lines = DeployTracker(), []
    for elapsed_s, state, service_state, message in steps:
        _, body = status(state, service_state)
        body["Services"][0]["Rollout" if isinstance(message, dict) else "Message"] = message
        lines += tracker.update(msgspec.convert(body, StackStatus), elapsed_s)
    return lines


def test_states_of_tasks_get_no_lines() -> None:
    assert log(
        (0, "deploying", "starting", "one is assigned"),
        (1, "deploying", "starting", "one is preparing"),
        (7, "deployed", None, ""),
    ) == ["[0:07] web: ready"]


def test_backup_of_an_unchanged_service_ends_before_the_deploy() -> None:
    assert log(
        (0, "deploying", "backing_up", "the backup of rows"), (9, "deploying", None, "")
    ) == [
        "[0:00] web: backing up",
        "[0:09] web: ready",
    ]


def test_slow_service_is_explained_once() -> None:
    steps = [(elapsed_s, "deploying", "waiting", "waits for db") for elapsed_s in (0, 44, 65, 200)]

    assert log(*steps) == ["[1:05] web: waits for db"]


def test_only_a_rollback_that_succeeds_reports_services_as_rolled_back() -> None:
    steps = (0, "deploying", "failed", "exit (1)"), (1, "rolling_back", "starting", "")
    lines = ["[0:00] web: failed", "[0:01] rolling back"]

    assert log(*steps, (2, "rolled_back", None, "")) == [*lines, "[0:02] web: rolled back"]
    assert log(*steps, (2, "rollback_failed", None, "")) == lines


def test_database_that_keeps_its_new_version_is_not_reported_as_rolled_back() -> None:
    _, body = status("rolling_back", "ready")
    body["Services"][0]["IsUpgraded"] = True

    lines = DeployTracker().update(msgspec.convert(body, StackStatus), 0)

    assert lines == ["[0:00] rolling back", "[0:00] web: ready"]


def step(number: int, wait: str, message: str = "") -> dict:
    share = (25, 100)[number - 1]
    return {"Step": number, "StepCount": 2, "Share": share, "WaitsFor": wait, "Message": message}


def test_rollout_gets_a_line_for_each_step_and_pause() -> None:
    assert log(
        (0, "deploying", "starting", step(1, "tasks")),
        (1, "deploying", "rolling_out", step(1, "time")),
        (2, "paused", "paused", step(1, "user")),
        (90, "paused", "paused", step(1, "user")),
        (91, "deploying", "rolling_out", step(2, "bake")),
    ) == [
        "[0:00] web: rolling out at step 1/2 (25 %)",
        "[0:02] web: paused at step 1/2 (25 %)",
        "[1:31] web: rolling out at step 2/2 (100 %)",
    ]


def test_slow_step_of_a_rollout_is_explained_once() -> None:
    holding = "deploying", "rolling_out", step(1, "time", "lasts 5 min")

    assert log((0, *holding), (44, *holding), (45, *holding), (120, *holding)) == [
        "[0:00] web: rolling out at step 1/2 (25 %)",
        "[0:45] web: step 1/2 (25 %) lasts 5 min",
    ]


def test_long_bake_is_explained_with_the_command_that_ends_it() -> None:
    baking = "deploying", "rolling_out", step(2, "bake", "keeps its old tasks for 10 min")

    assert log((0, *baking), (44, *baking), (45, *baking), (120, *baking))[1:] == [
        "[0:45] web: step 2/2 (100 %) keeps its old tasks for 10 min: "
        "`skep rollout complete web` stops them now",
    ]


def test_wait_for_requests_is_explained_at_once_and_not_for_each_request() -> None:
    steps = [(n, "deploying", "rolling_out", step(1, "requests", f"has {n}")) for n in (3, 60)]

    assert log(*steps)[1:] == [
        "[0:03] web: step 1/2 (25 %) has 3: `skep rollout promote web` goes on without them"
    ]


def test_rollout_under_an_older_manager_is_logged_by_its_messages() -> None:
    holding = "deploying", "rolling_out", "step 1/2 (25 %): holding"

    assert log((0, *holding), (60, *holding)) == ["[0:00] web: step 1/2 (25 %): holding"]


def test_notes_from_before_the_wait_have_no_time() -> None:
    tracker, lines = DeployTracker(), []
    for elapsed_s, notes in [(0, ["it now stops"]), (5, ["it now stops", "it runs again"])]:
        _, body = status("deploying", "starting")
        body["Services"][0]["Notes"] = notes
        lines += tracker.take_notes(msgspec.convert(body, StackStatus), elapsed_s)

    assert lines == ["[earlier] web: it now stops", "[0:05] web: it runs again"]
