"""The names of `skep exec` and `skep run` in a project's folder."""

from __future__ import annotations

from pathlib import Path

import pytest

from skep.api.compatibility import CompatibilityLevel
from skep.client.command_line import CommandParser
from skep.client.command_table import ENTRIES, load_command
from skep.client.connection.api_client import connect
from tests.fakes.scripted_daemon import ScriptedDaemon
from tests.unit.manager.stacks.harness import Shop
from tests.unit.skep.client.commands.project.environments import resolve
from tests.unit.skep.client.commands.project.harness import Project


@pytest.fixture(autouse=True)
def _deployed(project: Project) -> None:
    project.deploy("v1", db={})


def test_files_names_are_qualified() -> None:
    assert [*map(resolve, ("web", "web.2", "svc/db"))] == [
        "service/shop_web",
        "shop_web.2",
        "service/shop_db",
    ]


def test_other_names_cost_no_request(scripted_daemon: ScriptedDaemon) -> None:
    scripted_daemon.requests.clear()

    assert [*map(resolve, ("shop_web", "proxy.1"))] == ["shop_web", "proxy.1"]
    assert scripted_daemon.requests == []


def test_service_with_the_exact_name_comes_first() -> None:
    args = CommandParser(ENTRIES["ps"], load_command(ENTRIES["ps"])).parse_words([])
    connect(args).call(
        "POST",
        "/services/create",
        body={"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "v1"}}},
    )

    assert [*map(resolve, ("web", "web.1", "--stack shop web"))] == [
        "web",
        "web.1",
        "service/shop_web",
    ]


@pytest.mark.parametrize(("name", "expected"), [("/db", "db"), ("/other", "service/shop_db")])
def test_container_comes_first_by_its_name_but_not_by_its_id(
    scripted_daemon: ScriptedDaemon, name: str, expected: str
) -> None:
    scripted_daemon.responses["/containers/db/json"] = {
        "Id": "db12",
        "Name": name,
        "State": {"Running": False},
    }

    assert resolve("db") == expected


def test_older_level_needs_the_stack_flag(shop: Shop) -> None:
    shop.set_level(CompatibilityLevel.V0_4)

    assert [*map(resolve, ("web", "--stack shop web"))] == ["web", "service/shop_web"]


@pytest.mark.parametrize(
    ("text", "expected"), [("[", "web"), ("include: [a.yaml]", "service/shop_web")]
)
def test_broken_file_is_ignored_and_included_service_is_found(text: str, expected: str) -> None:
    Path("compose.yaml").write_text(text)

    assert [*map(resolve, ("web", "proxy"))] == [expected, "proxy"]
