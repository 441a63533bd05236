"""At the compatibility level 0.2.0, commands print and exit as that release did."""

from __future__ import annotations

import argparse
from pathlib import Path

import pytest

from agent.startup import origin
from engine.settings import Settings
from skep.api.behavior_changes.v0_3 import ROLLOUT_STATES
from skep.api.behavior_changes.v0_4 import SAFE_UPDATES
from skep.client import local_node
from skep.client.commands.rollouts import watch as rollout_watch
from tests.unit.skep.client.commands.rollouts.samples import NO_ROLLOUT, rollout
from tests.unit.skep.client.commands.scripted_daemon import run_scripted
from tests.unit.skep.client.commands.secrets.samples import status

OLD = "0.2.0"
SIDES = [{"Side": "canary", "WantedShare": 50, "Connections": 1}]
REVISION = {"Number": 1, "CreatedAt": "2026-01-01T00:00:00Z", "IsCurrent": True, "Spec": {}}


@pytest.mark.parametrize(
    ("responses", "flags", "exit_code", "states"),
    [
        ([rollout("paused", Sides=SIDES)], [], 0, ["paused"]),
        ([rollout("aborted", IsOutdated=True)], [], 0, ["aborted"]),
        (
            [rollout("paused", IsHalted=True), rollout("completed", Sides=SIDES)],
            ["-w"],
            0,
            ["paused", "completed"],
        ),
        ([rollout("aborted", Sides=SIDES)], ["-w"], 1, ["aborted"]),
        ([NO_ROLLOUT], ["-w"], 1, []),
    ],
)
def test_rollout_status_prints_one_line_for_each_state(
    responses, flags, exit_code, states, capsys, monkeypatch
) -> None:
    monkeypatch.setattr(rollout_watch, "_LEGACY_POLL_INTERVAL_S", 0)

    assert run_scripted(responses, "rollout", "status", *flags, "web", level=OLD) == exit_code
    assert capsys.readouterr().out == "".join(f"{s}; running: 1 old, 1 new\n" for s in states)


@pytest.mark.parametrize("group", ["service", "rollout"])
def test_history_has_four_columns(group: str, capsys) -> None:
    assert (
        run_scripted([(200, [{**REVISION, "Author": ""}])], group, "history", "a", level=OLD) == 0
    )

    heading, _ = capsys.readouterr().out.splitlines()
    assert heading.split() == ["REVISION", "CREATED", "BY", "IMAGE"]


def test_rotation_waits_only_on_request(tmp_path: Path, capsys) -> None:
    (tmp_path / "new").write_text("x")
    rotated = 200, {"ID": "id2", "Version": 2, "Services": ["web"], "Jobs": ["migrate"]}
    command = "secret", "rotate", "key", str(tmp_path / "new")

    assert run_scripted([rotated], *command, level=OLD) == 0
    output = capsys.readouterr()
    assert output.out == "key has a new version; it goes to web.\n"
    assert "The job migrate does not run again" in output.err
    assert run_scripted([rotated, status("rolled back")], *command, "--wait", level=OLD) == 1


@pytest.mark.parametrize(("files", "stays_local"), [((), False), (("build",), True)])
def test_command_stays_on_an_old_node_whose_daemon_is_down(
    files, stays_local, tmp_path: Path, monkeypatch
) -> None:
    for name in files:
        (tmp_path / name).touch()
    monkeypatch.setattr(origin, "Settings", lambda: Settings(data_root=tmp_path))
    monkeypatch.setattr(local_node, "DEFAULT_DATA_ROOT", str(tmp_path))
    monkeypatch.setattr(local_node.os, "geteuid", lambda: 0)
    args, socket = argparse.Namespace(host=None), str(tmp_path / "skep.sock")

    local_node.prefer_local_node(args, socket)

    assert args.host == (f"unix://{socket}" if stays_local else None)


VERSION_0_4 = 200, {"Version": "29.0.0", "Components": [{"Name": "Skep", "Version": "0.4.0"}]}


def test_level_that_the_server_does_not_know_names_the_release_that_it_needs(capsys) -> None:
    responses = [(200, {}), (400, {"message": "Invalid enum value"}), VERSION_0_4]

    assert run_scripted(responses, "compatibility", "set", "0.5.0") == 1
    assert "needs Skep 0.5.0, and the server runs 0.4.0" in capsys.readouterr().err


def test_defaults_that_the_server_does_not_know_are_not_sent(tmp_path: Path, capsys) -> None:
    (tmp_path / "app.yml").write_text("services: {web: {image: web}}")
    responses = [(200, {"Defaults": "0.4.0"}), VERSION_0_4]
    command = "stack", "deploy", "--defaults=0.5.0", "-c", str(tmp_path / "app.yml"), "shop"

    assert run_scripted(responses, *command) == 1
    assert "--defaults 0.5.0 needs Skep 0.5.0" in capsys.readouterr().err


def test_level_names_the_services_that_a_higher_one_affects(capsys) -> None:
    canary = {"Spec": {"Name": "web", "Labels": {"skep.rollout.strategy": "canary"}}}
    responses = [(200, [canary]), (200, []), (200, {})]

    assert run_scripted(responses, "compatibility", "show", level=OLD) == 0
    of_level, _, of_defaults = capsys.readouterr().out.partition("Then in new stacks")
    assert f"{ROLLOUT_STATES.after}. Affected: web.\n" in of_level
    is_affected = ["Affected: " in line for line in of_level.splitlines()[2:]]
    assert is_affected == sorted(is_affected, reverse=True)
    assert (SAFE_UPDATES.after in of_level, SAFE_UPDATES.after in of_defaults) == (False, True)


def test_level_is_shown_to_a_user_who_may_not_list_the_services(capsys) -> None:
    assert run_scripted([(403, {"message": "no"})], "compatibility", "show", level=OLD) == 0
    assert capsys.readouterr().out.endswith("services to an administrator.\n")
