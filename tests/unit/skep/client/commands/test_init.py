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
    assert "+      database: postgres\n" in output
    assert "volume rows: a backup at 03:00 UTC; the recipe of db" in output
    assert "skep init --domain www.example.com" in output
    assert FILE.read_text() == SHOP


def test_manual_example_adds_recipe_host_and_backups_once(capsys):
    for line in example("init.md", "init").splitlines():
        assert main(shlex.split(line)[1:]) == 0

    file = write()

    web, db = file["services"].values()
    assert "healthcheck" not in web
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


def test_existing_settings_and_skipped_topics_get_no_proposal(capsys):
    Path("Dockerfile").write_text("FROM python AS base\nHEALTHCHECK CMD true\nFROM base\n")
    FILE.write_text(SHOP.replace(":17", ':17\n    x-skep: {backup.schedule: "off"}'))

    file = write("--skip", "http")

    assert file["services"]["web"].keys() == {"build", "ports", "volumes"}
    assert file["volumes"]["rows"] is None
    assert "service web" not in capsys.readouterr().out


@pytest.mark.parametrize("worker", ["{<<: *web, ports: []}", "{extends: web}"])
def test_worker_does_not_inherit_the_web_servers_host_name(worker, capsys):
    FILE.write_text(f"services:\n  web: &web {{build: ., ports: [8000]}}\n  worker: {worker}\n")

    assert write("--domain", "web=a.test")["services"]["web"].keys() == {"build", "ports"}
    assert "so add this yourself: x-skep: {http: {port: 8000, " in capsys.readouterr().out


def test_service_of_the_override_file_stays_out_of_the_base_file():
    Path("compose.override.yaml").write_text("services: {cache: {image: redis}}\n")

    assert write()["services"].keys() == {"web", "db"}


def test_last_named_file_gets_the_lines():
    Path("prod.yaml").write_text("services:\n")

    write("-c", "compose.yaml", "-c", "prod.yaml")

    assert FILE.read_text() == SHOP
    assert yaml.safe_load(Path("prod.yaml").read_text())["volumes"].keys() == {"uploads", "rows"}


@pytest.mark.parametrize("image", ["shop", "nginx", "python:3", "shop:alpine"])
@pytest.mark.parametrize("port", ["80:80", "127.0.0.1:3000:3000"])
def test_web_server_keeps_its_path_of_requests_and_gets_no_guessed_check(image, port, capsys):
    FILE.write_text(before := f"services:\n  app: {{image: '{image}', ports: ['{port}']}}\n")

    write()

    assert FILE.read_text() == before
    assert "`x-skep: {health: /healthz}`" in capsys.readouterr().out


@pytest.mark.parametrize("keys", ["x-skep: {health: /up}", "healthcheck: {disable: true}"])
def test_web_server_with_a_choice_gets_no_advice_on_health(keys, capsys):
    FILE.write_text(f"services:\n  app: {{image: shop, ports: [80], {keys}}}\n")

    assert main(["init"]) == 0
    assert "/healthz" not in capsys.readouterr().out


def test_host_name_says_that_it_changes_the_path_of_requests(capsys):
    write("--domain", "shop.example.com")

    assert "needs `http.trusted-proxies`" in capsys.readouterr().out


def test_data_without_a_backup_is_listed(capsys):
    Path("nginx.conf").write_text("events {}")
    FILE.write_text("""\
services:
  web:
    image: photos:1
    volumes:
      - ./pictures:/data
      - /srv/videos:/videos
      - /srv/fonts:/fonts:ro
      - ./nginx.conf:/etc/nginx/nginx.conf
      - /var/run/docker.sock:/var/run/docker.sock
      - /thumbnails
      - models:/cache
      - nas:/nas
  db: {image: "postgres:17", volumes: ["./rows:/var/lib/postgresql/data"]}
  search: {image: "mongo:8"}
volumes:
  models: {x-skep: {volume: cache}}
  nas: {external: true}
""")

    assert main(["init"]) == 0

    lines = capsys.readouterr().out.splitlines()
    assert [line.partition(";")[0] for line in lines if "backup covers" in line] == [
        "  volume nas: no backup covers it",
        "  folders pictures, /srv/videos, rows: no backup covers it",
        "  service web: no backup covers /thumbnails",
        "  service search: no backup covers its database",
    ]


def test_volumes_with_one_reason_share_a_line(capsys):
    FILE.write_text(
        "services: {a: {image: a, volumes: ['v1:/x', 'v2:/y']}}\nvolumes: {v1: , v2: }\n"
    )

    assert main(["init"]) == 0
    assert capsys.readouterr().out.count("SQLite") == 1


@pytest.mark.parametrize("flags", [[], ["--env", "production"]])
@pytest.mark.parametrize(
    ("other", "has_backups"), [("staging: {}", False), ("pr-*: {ttl: 1d}", True)]
)
def test_shared_file_gets_nothing_that_another_environment_must_not_inherit(
    flags, other, has_backups, capsys
):
    FILE.write_text(f"{SHOP}x-skep:\n  environments: {{production: {{stack: shop}}, {other}}}\n")

    assert main(["init", "--write", "--domain", "shop.example.com", *flags]) == 0

    assert ("backup" in FILE.read_text(), "http" in FILE.read_text()) == (has_backups, False)
    assert "other environments would inherit it" in capsys.readouterr().out


def test_overlay_of_an_environment_gets_its_backups_and_host_name():
    environments = "{production: {stack: shop, overlay: live.yaml}, staging: {}}"
    FILE.write_text(before := f"{SHOP}x-skep:\n  environments: {environments}\n")
    (overlay := Path("live.yaml")).write_text("services: {}\n")

    assert main(["init", "--write", "--domain", "shop.example.com", "--env", "production"]) == 0

    assert FILE.read_text() == before
    assert ("backup" in overlay.read_text(), "http" in overlay.read_text()) == (True, True)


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


@pytest.mark.parametrize(("target", "keys"), [("dev", {"database": "redis"}), ("live", None)])
def test_target_stage_and_build_arguments_choose_the_recipe(target, keys):
    Path("Dockerfile").write_text("ARG BASE\nfrom --platform=x $BASE as Dev\nFROM nginx AS live\n")
    FILE.write_text(SHOP.replace("build: .", f"build: {{target: {target}, args: [BASE=redis]}}"))

    assert write()["services"]["web"].get("x-skep") == keys


@pytest.mark.parametrize(("command", "is_web"), [("flask run", True), ("logstash", False)])
def test_unusual_port_counts_as_http_only_for_a_known_server(command, is_web, capsys):
    Path("Dockerfile").write_text(f"FROM python:3\nCMD {command}\n")
    FILE.write_text(SHOP.replace(":8000", ":5000"))

    assert main(["init"]) == 0
    assert ("--domain" in capsys.readouterr().out) == is_web


@pytest.mark.parametrize(
    ("image", "is_known"),
    [
        ("docker.io/postgres:17", True),
        ("mirror.example/docker/library/postgres", True),
        ("postgis/postgis:17-3.5", True),
        ("photos/postgres:17", False),
        ("registry.example:5000/postgres", False),
    ],
)
def test_only_a_known_image_gets_a_recipe(image, is_known, capsys):
    FILE.write_text(SHOP.replace("postgres:17", image))

    file = write()

    assert ("x-skep" in file["services"]["db"]) == is_known
    assert ("stop" in file["volumes"]["rows"]["x-skep"]["backup"]) != is_known
    assert ("service db: its image cannot be read yet" in capsys.readouterr().out) != is_known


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
