"""The output and exit codes of `skep secret rotate` and `rollback`, against a scripted daemon."""

from __future__ import annotations

import pytest

from skep.client import waiting
from tests.unit.skep.client.commands.scripted_daemon import run_scripted
from tests.unit.skep.client.commands.secrets.samples import status

ROTATED = (200, {"ID": "id2", "Version": 2, "Services": ["web"]})
UNCHANGED = (200, {"ID": "id2", "Version": 2, "Services": [], "Unchanged": True})


@pytest.fixture(autouse=True)
def _poll_without_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(waiting, "_POLL_S", 0)


@pytest.mark.parametrize(
    ("responses", "flags", "exit_code"),
    [
        ([status("updating"), None, (503, {}), status("done")], [], 0),
        ([status("updating"), status("paused")], [], 0),
        ([status("rolling back"), status("rolled back")], [], 1),
        ([status("updating", is_current=False)], [], 1),
        ([status("halted")], [], 3),
        ([status("updating")], ["--timeout=10ms"], 4),
        ([(404, {"message": "secret id2 not found"})], [], 5),
        ([(404, {"message": "page not found"})], [], 0),
        ([], ["--detach"], 0),
    ],
)
def test_wait_ends_with_the_result_and_leaves_the_output_as_in_release_0_2(
    responses: list, flags: list[str], exit_code: int, capsys: pytest.CaptureFixture[str]
) -> None:
    words = ("secret", "rotate", "key", *flags, __file__)

    assert run_scripted([ROTATED, *responses], *words) == exit_code
    assert capsys.readouterr().out == "key has a new version; it goes to web.\n"


@pytest.mark.parametrize(
    ("listing", "is_warned"),
    [
        ((200, {"Snapshots": [], "Failures": ["cannot read it: wrong password"]}), True),
        ((200, {"Snapshots": [], "Failures": []}), False),
        ((403, {"message": "denied"}), True),
    ],
)
def test_new_version_of_a_repositorys_secret_is_tried(listing, is_warned, capsys):
    rotated = (200, ROTATED[1] | {"IsRepository": True})

    exit_code = run_scripted(
        [rotated, status("done"), listing], "secret", "rotate", "key", __file__
    )

    assert (exit_code, "Warning" in capsys.readouterr().err) == (0, is_warned)


def test_other_secrets_with_the_password_are_named(capsys):
    rotated = (200, ROTATED[1] | {"ChangedSecrets": ["url"]})

    assert run_scripted([rotated], "secret", "rotate", "key", "--detach", __file__) == 0
    assert capsys.readouterr().out.endswith("url has the password, and changes too.\n")


@pytest.mark.parametrize(("is_current", "exit_code"), [(True, 1), (False, 3)])
def test_refused_password_is_rolled_back_unless_another_has_followed(is_current, exit_code, capsys):
    _, refused = status("halted", is_current=is_current)
    refused["Services"][0]["IsRefused"] = True
    responses = [ROTATED, status("halted"), (200, refused)]
    responses += [ROTATED, status("done")] if is_current else []

    assert run_scripted(responses, "secret", "rotate", "key", __file__) == exit_code
    assert ("rolling key back" in capsys.readouterr().err) == is_current


@pytest.mark.parametrize("state", ["halted", "rolled back"])
def test_password_is_rolled_back_if_a_client_is_locked_out(state, capsys):
    _, locked_out = status(state)
    locked_out["Services"][0]["IsLockedOut"] = True
    responses = [ROTATED, (200, locked_out), (200, locked_out), ROTATED, status("done")]

    assert run_scripted(responses, "secret", "rotate", "key", __file__) == 1
    errors = capsys.readouterr().err
    assert "rolling key back, since web still needs the former password" in errors
    assert "skep secret rollback" not in errors


@pytest.mark.parametrize(("is_pending", "exit_code"), [(True, 3), (False, 0)])
def test_repeated_rotation_waits_only_for_an_unfinished_rotation(
    is_pending: bool, exit_code: int
) -> None:
    responses = [UNCHANGED, status("halted", is_pending=is_pending)]

    assert run_scripted(responses, "secret", "rotate", "key", __file__) == exit_code


@pytest.mark.parametrize("words", [("rotate", "key", __file__), ("rollback", "key")], ids=str)
@pytest.mark.parametrize(
    ("responses", "flags", "exit_code"),
    [
        ([status("paused"), status("paused"), status("updating"), status("done")], [], 0),
        ([status("paused"), status("rolled back")], [], 1),
        ([status("paused")], ["--timeout=10ms"], 4),
    ],
)
def test_wait_continues_at_a_gate_from_level_0_4(
    words: tuple[str, ...], responses: list, flags: list[str], exit_code: int, capsys
) -> None:
    assert run_scripted([ROTATED, *responses], "secret", *words, *flags, level="0.4.0") == exit_code
    assert capsys.readouterr().err.count("`skep rollout promote web`") == 1


@pytest.mark.parametrize("confirmation", [{}, {"SkipsCanary": True}])
def test_leader_that_ignores_skip_canary_is_named(confirmation, capsys):
    responses = [(200, ROTATED[1] | confirmation), status("done")]

    assert run_scripted(responses, "secret", "rotate", "--skip-canary", "key", __file__) == 0
    assert ("--skip-canary was ignored" in capsys.readouterr().err) == (not confirmation)


def test_wait_ends_with_the_verdict_on_the_next_requests(capsys):
    undecided, verdict = (200, {"Services": [], "IsUndecided": True}), (200, {"Services": []})
    responses = [ROTATED, status("done"), undecided, status("done"), verdict]

    assert run_scripted(responses, "secret", "rotate", "key", __file__, level="0.6.0") == 0
    assert "requests" not in capsys.readouterr().err


def test_rotation_fails_if_a_rollback_takes_the_secret_from_its_service(capsys):
    responses = [ROTATED, status("updating"), *[(200, {"IsCurrent": True, "Services": []})] * 2]

    assert run_scripted(responses, "secret", "rotate", "key", __file__, level="0.6.0") == 1
    assert "web has not completed the rotation: it no longer uses" in capsys.readouterr().err


def test_dry_run_prints_the_effects(capsys: pytest.CaptureFixture[str]) -> None:
    web = {"Service": "web", "Action": "restart", "Tasks": 3, "Strategy": "canary"}
    plan = {"Version": 2, "Unchanged": False, "Updates": [web], "Warnings": []}

    assert run_scripted([(200, plan)], "secret", "rotate", "--dry-run", "key") == 0
    assert capsys.readouterr().out.splitlines() == [
        "key would get version 2.",
        "web: 3 tasks would be restarted, in a canary rollout",
    ]


@pytest.mark.parametrize("command", ["rollback", "history", "usage", "rotate"])
def test_older_manager_is_named_as_the_reason(
    command: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_scripted([(404, {"message": "page not found"})], "secret", command, "key") == 1
    assert "too old for this command" in capsys.readouterr().err
