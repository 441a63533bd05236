"""The expansion of `failover: true`, and the files that it refuses."""

import shutil
from dataclasses import replace

import pytest

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.check import check_labels
from skep.api.labels.row import LabelScope
from skep.client.builds.order import order_builds
from skep.client.builds.plan import group_services
from skep.client.builds.source import read_source
from skep.client.compose.core.report import ComposeError
from tests.manual.pages import ROOT
from tests.unit.skep.client.compose.conftest import get_service

DECLARED = """\
name: shop
services:
  db:
    image: postgres:17
    command: [postgres, -c, max_connections=120]
    environment: {POSTGRES_PASSWORD_FILE: /run/secrets/db_password}
    secrets: [db_password]
    volumes: ["pgdata:/var/lib/postgresql/data"]
    x-skep: {database: postgres, failover: true}
    # keys
  # services
volumes:
  pgdata: {}
secrets:
  db_password: {file: db-password.txt}
"""


@pytest.fixture(autouse=True)
def password(folder):
    folder.write("db-password.txt", "secret")


def list_build_groups(loaded):
    active = {name: b.definition for name, b in loaded.builds.items() if b.is_active}
    spare = {name: b for name, b in loaded.builds.items() if not b.is_active}
    return [*order_builds(group_services(loaded.spec.Services, active), spare, lambda _: "")]


def compute_digest(loaded):
    return read_source(loaded.builds["shop_db"].definition).compute_digest()


def test_declaration_equals_the_hand_written_stack(folder):
    text = (ROOT / "examples/failover/compose.yaml").read_text()
    by_hand = folder.load_new(text.replace("ledger", "shop").replace("../..", str(ROOT)))

    declared = folder.load_new(DECLARED)

    assert declared.spec == by_hand.spec
    assert compute_digest(declared) == compute_digest(by_hand)
    assert (declared.warnings, declared.hazards) == ((), ())


def test_compiled_files_and_the_clients_path_cause_no_build(folder):
    loaded = folder.load_new(DECLARED)
    definition = loaded.builds["shop_db"].definition
    ((context, directory),) = definition.directories.items()
    shutil.copytree(directory, folder.path / "member")
    for name in ("__pycache__/new.pyc", "core/__pycache__/new.pyc", "DESIGN.md"):
        folder.write(f"member/{name}", "new")

    moved = replace(definition, directories={context: str(folder.path / "member")})

    assert read_source(moved).compute_digest() == compute_digest(loaded)


def test_note_names_the_expansion_and_the_replaced_health_check(folder):
    loaded = folder.load_new(DECLARED.replace("# keys", "healthcheck: {test: pg_isready}"))

    notes = {note.Kind: note.Message for note in loaded.notes}
    assert "three members" in notes["failover"]
    assert "health check in place of the file's" in notes["failover"]
    assert "names" not in notes


def test_own_build_becomes_the_base_of_the_member(folder):
    folder.write("Dockerfile", "FROM postgres:17\nRUN true\n")

    base, member = list_build_groups(
        folder.load_new(DECLARED.replace("image: postgres:17", "build: ."))
    )

    assert (base.repository, base.services) == ("shop-db-base", [])
    assert (member.repository, member.built_bases) == ("shop-db", [base])


def test_service_that_shares_the_build_keeps_the_plain_image(folder):
    folder.write("Dockerfile", "FROM postgres:17\nRUN true\n")
    text = DECLARED.replace("postgres:17", "own-pg").replace("# keys", "build: .")

    base, member = list_build_groups(
        folder.load_new(text.replace("# services", "report: {image: own-pg}"))
    )

    assert ([s.Name for s in base.services], member.built_bases) == (["shop_report"], [base])


@pytest.mark.parametrize("volume", ["{name: old}", "{external: true, name: old}"])
def test_first_member_keeps_the_name_of_an_existing_volume(folder, volume):
    loaded = folder.load_new(DECLARED.replace("pgdata: {}", f"pgdata: {volume}"))

    mount = get_service(loaded, "db").TaskTemplate.ContainerSpec.Mounts[0]
    assert mount.Source == 'old{{if ne .Task.Slot "1"}}-{{.Task.Slot}}{{end}}'


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("postgresql/data", "postgresql"),
        ("{POSTGRES_", "{PGDATA: /var/lib/postgresql/data/pg, POSTGRES_"),
        ('data"]', 'data", "./init.sql:/docker-entrypoint-initdb.d/init.sql"]'),
        ("# keys", "restart: unless-stopped"),
        ("# keys", 'ports: ["5432:5432"]'),
        ("# keys", "shm_size: 1g"),
        (", failover: true}", '}\n    deploy: {labels: ["skep.failover=true"]}'),
    ],
)
def test_common_settings_are_accepted(folder, old, new):
    folder.write("init.sql", "select 1;")

    loaded = folder.load_new(DECLARED.replace(old, new))

    assert get_service(loaded, "db").Mode.Replicated.Replicas == 3


def test_false_leaves_a_single_server(folder):
    loaded = folder.load_new(DECLARED.replace("failover: true", "failover: false"))

    assert (loaded.builds, loaded.has_failover) == ({}, False)
    assert check_labels(get_service(loaded, "db").Labels, LabelScope.SERVICE) == []


def test_managers_refuse_the_label_that_no_client_has_expanded():
    with pytest.raises(InvalidSpec, match="skep stack deploy"):
        check_labels({"skep.database": "postgres", "skep.failover": "true"}, LabelScope.SERVICE)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("database: postgres", "database: mysql", "only with `database: postgres`, not mysql"),
        ("database: postgres, ", "", "only with `database: postgres`: add it"),
        ("image: postgres:17", "", "needs an image"),
        ("max_connections=120", "synchronous_commit=off", "can lose a commit"),
        ("[postgres, -c,", "[sh, -c,", "cannot take the argument sh"),
        ("# keys", "entrypoint: [sh]", "db.entrypoint: cannot be combined with failover"),
        ("# keys", "deploy: {replicas: 2}", "replicas: .* three members"),
        ("# keys", "deploy: {mode: global}", "mode: .* three members"),
        ("# keys", "network_mode: host", "overlay network"),
        ("# keys", 'restart: "no"', "must always restart"),
        ("# keys", "ports: [{target: 5432, mode: host}]", "leads to the standbys"),
        ("failover: true", "failover: true, stateful: false", "places and probes"),
        ("{POSTGRES_", "{PATRONI_NAME: a, POSTGRES_", "configures the members"),
        ("{POSTGRES_", "{PGDATA: /elsewhere, POSTGRES_", "named, writable volume"),
        ('"pgdata:', '"', "named, writable volume"),
        ('"pgdata:', '"/srv/pg:', "named, writable volume"),
        ('data"]', 'data", "/srv/wal:/wal"]', "only the data directory"),
        ("pgdata: {}", "pgdata: {driver_opts: {type: nfs}}", "on its node's disk"),
        ("pgdata: {}", "pgdata: {x-skep: {volume: shared}}", "on its node's disk"),
        ("pgdata: {}", "pgdata: {}\n  pgdata-2: {}", "needs this name"),
        ("pgdata: {}", "pgdata: {}\n  db-state: {}", "needs this name"),
        ("# services", "db-2: {image: app}", "needs this name"),
        ("# services", 'tar: {image: app, volumes: ["pgdata:/in:ro"]}', "only db may mount"),
    ],
)
def test_conflict_is_refused_with_its_line(folder, old, new, message):
    with pytest.raises(ComposeError, match=rf"compose\.yaml:\d+: .*{message}"):
        folder.load_new(DECLARED.replace(old, new))
