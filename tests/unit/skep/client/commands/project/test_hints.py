"""The hints of `skep secret` in a project's folder."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.unit.manager.stacks.harness import CANARY
from tests.unit.skep.client.commands.project.harness import Project


@pytest.fixture(autouse=True)
def _first_release(project: Project) -> None:
    project.deploy("v1", web=CANARY)
    Path("new.txt").write_text("second")


@pytest.mark.parametrize(
    "line",
    [
        "rotate --variable A {} new.txt",
        "rollback {}",
        "revoke {} 1",
        "history {}",
        "usage {}",
        "rm {}",
    ],
)
def test_error_suggests_the_full_name_only_if_it_exists(project: Project, line: str) -> None:
    assert "Did you mean shop_key?" in project.skep(f"secret {line.format('key')}", 1)
    assert "Did you mean" not in project.skep(f"secret {line.format('other')}", 1)


@pytest.mark.parametrize(
    ("stack", "command"), [("shop", "promote web"), ("blog", "rollout promote shop_web")]
)
def test_rotation_suggests_the_daily_verb_only_for_the_projects_service(
    project: Project, stack: str, command: str
) -> None:
    Path(".env").write_text(f"COMPOSE_PROJECT_NAME={stack}")

    output = project.skep("secret rotate --timeout 1m shop_key new.txt", 4)

    assert f"waiting for `skep {command}`" in output


@pytest.mark.parametrize("line", ["backup {}", "move {} host-w1"])
def test_error_suggests_the_full_name_of_a_volume(project: Project, scripted_daemon, line) -> None:
    scripted_daemon.responses["/cluster/volumes"] = {"Items": [{"Name": "shop_rows"}], "Total": 1}

    assert "Did you mean shop_rows?" in project.skep(f"volume {line.format('rows')}", 1)
    assert "Did you mean" not in project.skep(f"volume {line.format('other')}", 1)
