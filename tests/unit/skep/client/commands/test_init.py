"""`skep init` proposes what a file lacks, and the written file loads."""

import shlex
from pathlib import Path

import pytest
import yaml

from skep.client.main import main
from tests.manual.pages import example

FILE = Path("compose.yaml")
SHOP = """\
name: shop
services:
  web:
    build: .   # café
    ports: ["8080:8000"]
    volumes: ["uploads:/uploads"]

  # The orders
  db:
    image: postgres:17
    volumes:
    - rows:/var/lib/postgresql/data
volumes:
  uploads:
  rows:
"""


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    FILE.write_text(SHOP)
    Path("Dockerfile").write_text("FROM node AS assets\nFROM python:3 AS base\nFROM base\n")


def write(*flags):
    assert main(["init", "--write", *flags]) == 0
    assert main(["stack", "config", "-q", "--defaults", "0.5.0"]) == 0
    return yaml.safe_load(FILE.read_text())


def test_diff_and_reasons_are_shown_and_nothing_is_written(capsys):
    assert main(["init"]) == 0

    output = capsys.readouterr().out
    assert "+        port: 8000\n" in output
    assert "volume rows: a backup at 03:00 UTC; the recipe of db" in output
    assert "skep init --domain www.example.com" in output
    assert FILE.read_text() == SHOP


def test_manual_example_adds_checks_host_and_backups_once(capsys):
    for line in example("init.md", "init").splitlines():
        assert main(shlex.split(line)[1:]) == 0

    file = write()

    web, db = file["services"].values()
    assert web["healthcheck"]["test"].startswith("python3 ")
    assert (db["x-skep"], db.get("healthcheck")) == ({"database": "postgres"}, None)
    assert web["x-skep"]["http"] == {
        "port": 8000,
        "host": "shop.example.com",
        "certificate": "acme",
    }
    assert [v["x-skep"]["backup"].get("stop") for v in file["volumes"].values()] == [None, None]
    assert capsys.readouterr().out.endswith("There is nothing to add to compose.yaml.\n")
    lines = iter(FILE.read_text().splitlines())
    assert all(line in lines for line in SHOP.splitlines())


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_encoding_line_endings_mode_and_link_are_kept(encoding):
    write()
    expected, target = FILE.read_text(), FILE.rename("real.yaml")
    target.write_text(f"\ufeff{SHOP}", encoding, newline="\r\n")
    target.chmod(0o640)
    FILE.symlink_to(target)

    assert main(["init", "--write"]) == 0

    assert target.read_bytes() == f"\ufeff{expected}".replace("\n", "\r\n").encode(encoding)
    assert target.stat().st_mode & 0o777 == 0o640
    assert {path.name for path in Path().iterdir()} == {"Dockerfile", FILE.name, target.name}


def test_existing_settings_and_skipped_topics_get_no_proposal():
    Path("Dockerfile").write_text("FROM python AS base\nHEALTHCHECK CMD true\nFROM base\n")
    FILE.write_text(SHOP.replace(":17", ':17\n    x-skep: {backup.schedule: "off"}'))

    file = write("--skip", "http")

    assert file["services"]["web"].keys() == {"build", "ports", "volumes"}
    assert file["volumes"]["rows"] is None


@pytest.mark.parametrize("worker", ["{<<: *web, ports: []}", "{extends: web}"])
def test_worker_does_not_inherit_the_web_servers_check(worker, capsys):
    FILE.write_text(f"services:\n  web: &web {{build: ., ports: [8000]}}\n  worker: {worker}\n")

    assert write()["services"]["web"].keys() == {"build", "ports"}
    assert "so add this yourself: healthcheck: {test: " in capsys.readouterr().out


def test_service_of_the_override_file_stays_out_of_the_base_file():
    Path("compose.override.yaml").write_text("services: {cache: {image: redis}}\n")

    assert write()["services"].keys() == {"web", "db"}


def test_last_named_file_gets_the_lines():
    Path("prod.yaml").write_text("services:\n")

    write("-c", "compose.yaml", "-c", "prod.yaml")

    assert FILE.read_text() == SHOP
    assert yaml.safe_load(Path("prod.yaml").read_text())["volumes"].keys() == {"uploads", "rows"}


@pytest.mark.parametrize(
    "service", ["{image: shop, ports: [80]}", "{image: valkey, command: --port 1}"]
)
def test_no_check_is_guessed_that_might_fail(service, capsys):
    FILE.write_text(f"services:\n  app: {service}\n")

    assert "healthcheck" not in write()["services"]["app"]
    assert "add a `healthcheck`" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("domain", "port", "message"),
    [
        ("https://example.com", "8080:8000", "needs a host name"),
        ("10.0.0.1", "8080:8000", "needs a host name"),
        ("db=example.com", "8080:8000", "with one of: web"),
        ("example.com", "80:8000", "web publishes port 80"),
        ("example.com", "25:25", "needs a web server"),
    ],
)
def test_unusable_domain_writes_nothing(domain, port, message, capsys):
    FILE.write_text(before := SHOP.replace("8080:8000", port))

    assert main(["init", "--write", "--domain", domain]) == 1
    assert message in capsys.readouterr().err
    assert FILE.read_text() == before


@pytest.mark.parametrize(("target", "program"), [("dev", "node"), ("live", "")])
def test_target_stage_and_build_arguments_choose_the_check(target, program):
    Path("Dockerfile").write_text(
        "ARG BASE\nfrom --platform=x $BASE as Dev\nFROM nginx AS live\nHEALTHCHECK CMD true\n"
    )
    FILE.write_text(SHOP.replace("build: .", f"build: {{target: {target}, args: [BASE=node]}}"))

    check = write()["services"]["web"].get("healthcheck", {})

    assert check.get("test", "").partition(" ")[0] == program


@pytest.mark.parametrize(("command", "is_web"), [("flask run", True), ("logstash", False)])
def test_unusual_port_counts_as_http_only_for_a_known_server(command, is_web):
    Path("Dockerfile").write_text(f"FROM python:3\nCMD {command}\n")
    FILE.write_text(SHOP.replace(":8000", ":5000"))

    assert ("healthcheck" in write()["services"]["web"]) == is_web


def test_database_without_its_declaration_stops_for_backups():
    assert write("--skip", "database")["volumes"]["rows"]["x-skep"]["backup"]["stop"] is True


@pytest.mark.parametrize(
    "db",
    [
        "{image: postgres, x-skep: {database: none}}",
        "{image: postgres, command: psql}",
        "{image: bitnami/redis}",
    ],
)
def test_no_recipe_is_proposed_that_would_not_fit(db):
    FILE.write_text(f"services:\n  db: {db}\n")

    assert write()["services"]["db"] == yaml.safe_load(db)
