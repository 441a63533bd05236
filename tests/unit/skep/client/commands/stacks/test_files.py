"""`skep stack config`, on the examples of docs/reference/compose-files.md."""

from __future__ import annotations

import io
import json
import shlex
from pathlib import Path

import pytest
import yaml

from manager.server.leader_proxy import LeaderTooOld
from skep.api.errors import SkepError
from skep.api.types.deploys.stacks import StackDefaults, StackSettings
from skep.client.connection.api_client import ErrorResponse
from skep.client.deploy.request import fetch_settings
from skep.client.main import main
from tests.manual.pages import example

COMPOSE_FILE = """\
name: shop
services:
  web:
    image: shop:${TAG:-1}
    build: .
    ports: ["127.0.0.1:8080:80"]
    mem_limit: 256m
    depends_on:
      db: {condition: service_healthy}
  db:
    image: postgres:17
    secrets: [db_password]
    healthcheck: {test: pg_isready}
secrets:
  db_password: {environment: DB_PASSWORD}
"""


@pytest.fixture(autouse=True)
def _project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "compose.yaml").write_text(COMPOSE_FILE)
    (tmp_path / ".env").write_text("DB_PASSWORD=hunter2\n")
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("TAG", raising=False)


def test_example_passes_the_check_without_a_warning(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(shlex.split(example("compose-files.md", "check"))[1:]) == 0

    output = capsys.readouterr()
    assert output.out == ""
    assert output.err == ""


def test_yaml_and_json_have_the_same_specs_and_no_secret_data(
    capsys: pytest.CaptureFixture[str],
) -> None:
    main(["stack", "config", "staging"])
    from_yaml = yaml.safe_load(capsys.readouterr().out)
    main(["stack", "config", "--format", "json", "staging"])

    assert from_yaml == json.loads(capsys.readouterr().out)
    assert from_yaml["Secrets"] == [
        {"Name": "staging_db_password", "Labels": {"com.docker.stack.namespace": "staging"}}
    ]


def test_invalid_file_ends_with_1(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["stack", "config", "-c", "compose.yaml,prod.yaml"]) == 1
    assert "cannot read prod.yaml" in capsys.readouterr().err


def test_json_stays_valid_in_an_ascii_locale(monkeypatch: pytest.MonkeyPatch) -> None:
    Path("compose.yaml").write_text("services: {a: {image: a, user: ë😀}}", encoding="utf-8")
    output = io.BytesIO()
    monkeypatch.setattr("sys.stdout", io.TextIOWrapper(output, "ascii", "surrogateescape"))

    main(["stack", "config", "--format", "json", "shop"])

    (service,) = json.loads(output.getvalue())["Services"]
    assert service["TaskTemplate"]["ContainerSpec"]["User"] == "ë😀"


def test_config_shows_the_specs_of_a_new_stack_only_with_the_flag(
    capsys: pytest.CaptureFixture[str],
) -> None:
    Path("compose.yaml").write_text("services: {a: {image: a, volumes: [./.env:/.env]}}")

    main(["stack", "config", "--format", "json"])
    assert "Secrets" not in json.loads(capsys.readouterr().out)
    main(["stack", "config", "--format", "json", "--defaults", "0.4.0"])
    (secret,) = json.loads(capsys.readouterr().out)["Secrets"]
    assert "Data" not in secret


@pytest.mark.parametrize("verb", ["config", "plan", "deploy"])
def test_unknown_defaults_are_refused_with_the_known_ones(verb, capsys) -> None:
    assert main(["stack", verb, "--defaults", "0.4"]) == 2
    assert "'0.4' is not one of 0.3.0, 0.4.0, 0.5.0" in capsys.readouterr().err


class _OlderManager:
    def __init__(self, status: int = 404) -> None:
        self._status = status

    def get(self, *_args: object) -> None:
        raise ErrorResponse("no such route", self._status)

    def call(self, _method: str, path: str) -> None:
        if path != "/stacks/shop":
            raise ErrorResponse(f"stack {path.removeprefix('/stacks/')} not found", 404)


@pytest.mark.parametrize("status", [404, LeaderTooOld.http], ids=["manager", "leader"])
def test_older_manager_has_the_old_defaults_and_refuses_the_new(status: int) -> None:
    assert fetch_settings(_OlderManager(status), None, "shop") == StackSettings()
    with pytest.raises(SkepError, match="on all managers"):
        fetch_settings(_OlderManager(status), StackDefaults.V0_4, "shop")


@pytest.mark.parametrize(
    ("stack", "wanted", "is_warned"),
    [("new", None, True), ("shop", None, False), ("new", StackDefaults.V0_3, False)],
)
def test_new_stack_that_gets_the_old_defaults_unasked_has_a_warning(
    stack: str, wanted: StackDefaults | None, is_warned: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    fetch_settings(_OlderManager(), wanted, stack)

    assert ("create it with --defaults 0.4.0" in capsys.readouterr().err) is is_warned
