"""`skep status` in a project's folder."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from tests.fakes.scripted_daemon import ScriptedDaemon
from tests.unit.manager.stacks.harness import CANARY
from tests.unit.skep.client.commands.project.harness import Project


@pytest.fixture(autouse=True)
def _paused_canary(project: Project, scripted_daemon: ScriptedDaemon) -> None:
    project.deploy("v1")
    project.deploy("v2", "--until-paused", web=CANARY)
    changes = [
        {
            "Level": "waiting",
            "Kind": "service",
            "Name": name,
            "Reason": "rollout-paused",
            "Message": "paused",
            "Command": f"skep rollout promote {name}",
        }
        for name in ("shop_web", "shop_staging_web")
    ]
    counts = {"error": 0, "warning": 0, "waiting": 2, "progress": 0}
    scripted_daemon.responses["/cluster/overview"] = {
        "IsStale": False,
        "Nodes": 3,
        "Services": 3,
        "Counts": counts,
        "Problems": [],
        "Changes": changes,
    }


def test_script_gets_the_same_status_as_outside_a_project(project: Project) -> None:
    inside = project.skep("status", 3)
    Path("compose.yaml").unlink()

    assert inside == project.skep("status", 3)


def test_terminal_shows_the_release_first_and_suggests_daily_verbs(
    project: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)

    output = project.skep("status", 3)

    assert output.startswith("Revision 2 of stack shop is paused")
    assert "$ skep promote web" in output
    assert "$ skep rollout promote shop_staging_web" in output


def test_flag_of_a_stack_selects_the_long_form(project: Project) -> None:
    assert project.skep("status --revision 1") == project.skep("stack status --revision 1 shop")
    assert "see `skep status --watch`" in project.skep("status --timeout 5s", 4)
