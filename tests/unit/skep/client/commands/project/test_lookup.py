"""The daily verbs find the project's stack and services."""

from __future__ import annotations

import argparse
import os
from pathlib import Path

import pytest

from skep.api.errors import InvalidArgument
from skep.client.commands.project.lookup import find_optional_project, find_project
from tests.unit.manager.stacks.harness import CANARY
from tests.unit.skep.client.commands.project.harness import Project

UNDEPLOYABLE = """
name: store
services:
  web: {image: "web:${VERSION:?}", env_file: missing.env, secrets: [key, token], typo: 1}
  db: {extends: {file: missing.yaml, service: db}}
secrets:
  key: {file: missing.txt}
  token: {x-skep: {command: [touch, ran]}}
"""


def test_stack_is_found_from_a_subfolder_without_secrets_or_variables(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    Path("compose.yaml").write_text(UNDEPLOYABLE)
    Path(".env").write_text("URL=db://${PASSWORD:?}")
    Path("src").mkdir()
    monkeypatch.chdir("src")

    project = find_project(argparse.Namespace(), {})

    assert (project.stack, project.services) == ("store", {"web", "db"})
    assert [*folder.rglob("ran")] == []


def test_name_with_a_missing_variable_does_not_fall_back_to_the_folder() -> None:
    Path("compose.yaml").write_text("name: shop-${STAGE:?}")

    with pytest.raises(InvalidArgument, match=r"shop-\$\{STAGE\} needs a variable"):
        find_project(argparse.Namespace(), {})


def test_optional_look_up_reads_no_pipe() -> None:
    Path("compose.yaml").write_text("name: shop")
    assert find_optional_project(argparse.Namespace(), {"COMPOSE_FILE": "-"}) is None
    os.mkfifo(".env")
    assert find_optional_project(argparse.Namespace(), {}) is None


def test_deploy_reads_its_file_from_a_pipe(project: Project) -> None:
    reader, writer = os.pipe()
    with open(reader), open(writer, "w") as pipe:
        pipe.write("{name: shop, services: {web: {image: v1}}}")
        pipe.close()
        project.skep(f"deploy --resolve-image=never -c /dev/fd/{reader}")

    assert project.images == {"v1"}


def test_stack_with_another_name_is_suggested_by_every_verb(project: Project) -> None:
    project.deploy("v1", "--stack prod")

    for verb in ("ps", "logs", "promote", "rollback", "status --watch", "exec web true"):
        assert "add --stack with that name: prod" in project.skep(verb, 1)
    assert "add --stack with that name: prod" in project.skep("run web true", 125)
    assert "Add --stack prod to update that stack" in project.deploy("v2", exit_code=1)
    project.deploy("v2", "--stack shop")
    project.deploy("v3")
    assert project.images == {"v1", "v3"}


def test_stack_flag_needs_no_readable_file(project: Project) -> None:
    project.deploy("v1")
    Path("compose.yaml").write_text("services: [")

    assert "With --stack NAME" in project.skep("ps", 1)
    assert project.skep("ps --stack shop --format {{.Name}} web") == "shop_web.1\nshop_web.2\n"


def test_service_with_a_derived_name_has_the_files_name(project: Project) -> None:
    project.deploy("v1", **{"api.v2": {}})

    assert project.skep("ps --format {{.Name}} api.v2").count("shop_api-v2-") == 2


def test_hints_name_a_stack_that_a_variable_has_chosen(
    project: Project, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COMPOSE_PROJECT_NAME", "staging")
    project.deploy("v1")

    assert "`skep promote --stack staging web`" in project.deploy(
        "v2", "--until-paused", web=CANARY
    )
    assert "`skep rollback --stack staging`" in project.deploy("v3", exit_code=1)
    assert "`skep stack rollback staging`" in project.skep("stack status --until-paused staging")


def test_completion_offers_the_projects_services(project: Project) -> None:
    project.deploy("v1", "--stack prod", db={})
    Path("compose.yaml").write_text("services: {web: , cache: }")
    expected = {
        "logs -f web ''": "cache web",
        "promote --stack prod ''": "db web worker",
        "exec -it ''": "cache web",
        "run prod_d": "prod_db",
        "rollback --stack ''": "prod",
    }

    offered = {line: " ".join(project.skep(f"__complete {line}").split()[:-1]) for line in expected}

    assert offered == expected
