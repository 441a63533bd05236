"""Images that users build on the official ones keep their rows through restores and data copies."""

import json
import re
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from tests.integration.databases.official import make_image
from tests.integration.node.images import docker_archive
from tests.manual.conftest import needs_hosts, swarm
from tests.manual.project import Project
from tests.support.schedules import POSTPONE_SCHEDULES

__all__ = ["swarm"]

pytestmark = [needs_hosts, pytest.mark.timeout(400)]

HOSTS = 1
DEPLOY = f"skep init --write; {POSTPONE_SCHEDULES}; skep deploy"
PSQL = "psql -U postgres -XAtqc"
AS_APP = "env MYSQL_PWD=of-app"
IS_TEMPLATE = "datistemplate AND datname = 'template_places'"
CREATE = f"""{PSQL} "CREATE TABLE orders AS SELECT 'kept' AS item" """


@dataclass(frozen=True)
class Derived:
    """`read` prints `kept` after `write`."""

    base: str
    path: str
    write: str
    read: str


IMAGES = {
    "redis-settings": Derived("redis:8", "/data", "redis-cli SET item kept", "redis-cli GET item"),
    "redis-entrypoint": Derived(
        "redis:8", "/data", "redis-cli SET item kept", "redis-cli GET item"
    ),
    "postgres-preload": Derived(
        "postgres:17", "/var/lib/postgresql/data", CREATE, f"{PSQL} 'TABLE orders'"
    ),
    "postgres-damaged": Derived(
        "postgres:17", "/var/lib/postgresql/data", CREATE, f"{PSQL} 'TABLE orders'"
    ),
    "postgres-template": Derived(
        "postgres:18",
        "/var/lib/postgresql",
        CREATE,
        f"""{PSQL} "SELECT item FROM orders, pg_database WHERE {IS_TEMPLATE}" """,
    ),
    **{
        f"{client}-views": Derived(
            f"{client}:{version}",
            "/var/lib/mysql",
            f"""{AS_APP} {client} -u app shop -e "INSERT INTO orders VALUES ('kept')" """,
            f"{AS_APP} {client} -u app shop -Ne 'SELECT item FROM shipped'",
        )
        for client, version in (("mariadb", "10.11"), ("mysql", "9"))
    },
}
NAMES = [
    "redis-settings",
    "postgres-preload",
    "postgres-template",
    "mariadb-views",
    pytest.param("mysql-views", marks=pytest.mark.soak),
]


@pytest.fixture(scope="module")
def manager(swarm, tmp_path_factory):
    repository = f"RESTIC_REPOSITORY={tmp_path_factory.mktemp('backups')}\nRESTIC_PASSWORD=hush\n"
    swarm[0].docker("secret", "create", "backups", "-", stdin=repository.encode())
    swarm[0].skep("cluster", "label", "skep.backup.repository=backups")
    return swarm[0]


def prepare(manager, name, stack, **fields):
    """Return a project that builds the image, and that `skep init` has yet to complete."""
    image = IMAGES[name]
    manager.docker("load", stdin=docker_archive([make_image(image.base)]))
    db = {
        "build": str(Path(__file__).parent / "derived" / name),
        "environment": {"POSTGRES_PASSWORD": "secret", "MYSQL_ROOT_PASSWORD": "secret"},
        "volumes": [f"rows:{image.path}"],
    }
    compose = {"name": stack, "services": {"db": db | fields}, "volumes": {"rows": None}}
    return Project(manager, yaml.safe_dump(compose))


def check_load(project, name, command, stack):
    """Run a command that loads a dump into a stack, and read the row there."""
    output = project.run(f"{command} && skep exec --stack {stack} db {IMAGES[name].read}; true")
    assert output.endswith("\nkept\n"), output


@pytest.mark.parametrize("name", NAMES)
def test_restore_brings_the_rows_back(manager, name):
    with prepare(manager, name, name) as project:
        project.run(f"{DEPLOY}; skep exec db {IMAGES[name].write}")
        project.run(f"skep volume backup {name}_rows")

        check_load(project, name, f"skep volume restore {name}_rows --replace", name)


@pytest.mark.parametrize("name", ["redis-settings", "postgres-preload"])
def test_restore_works_if_the_service_repeats_the_images_command(manager, name):
    dockerfile = (Path(__file__).parent / "derived" / name / "Dockerfile").read_text()
    command, stack = json.loads(dockerfile.rpartition("\nCMD ")[2]), f"repeated-{name}"
    with prepare(manager, name, stack, command=command) as project:
        project.run(f"{DEPLOY}; skep exec db {IMAGES[name].write}")
        project.run(f"skep volume backup {stack}_rows")

        check_load(project, name, f"skep volume restore {stack}_rows --replace", stack)


def test_trial_and_restore_name_the_damage_of_a_dump(manager):
    name, stack = "postgres-damaged", "damaged"
    damages = {
        "/^kept$/d": "table postgres.public.orders: 0 rows, but the dump has 1 rows",
        "/^CREATE TABLE public.spare/,/;/d; /public.spare/,/^$/d": "public.spare: missing",
        "/^ALTER ROLE app SET/d": "setting work_mem of app: missing",
        "/ ROLE app/d": "account app: missing",
    }
    more = "CREATE TABLE spare (n int); CREATE ROLE app; ALTER ROLE app SET work_mem = 999"
    with prepare(manager, name, stack) as project:
        project.run(f"{DEPLOY}; skep exec db {CREATE} -c '{more}'")
        backup, trial = f"skep volume backup {stack}_rows", f"skep volume trial {stack}_rows 2>&1"
        assert f"{stack}_rows was compared" in project.run(f"{backup}; {trial}")

        for damage, difference in damages.items():
            output = project.run(
                f"""skep exec db sh -c "echo '{damage}' >/damage"; {backup} 2>&1"""
            )
            assert difference in project.run(trial, 1)

        snapshot = re.findall("snapshot ([0-9a-f]{8})", output)[-1]
        restore = f"skep volume restore {stack}_rows --replace --snapshot {snapshot} 2>&1"
        assert difference in project.run(restore, 1)
        assert difference in project.run(f"{restore} --no-rollback")


def test_image_with_its_own_entrypoint_stops_for_its_backup(manager):
    name = "redis-entrypoint"
    with prepare(manager, name, name) as project:
        project.run(f"{DEPLOY}; skep exec db {IMAGES[name].write}")
        project.run(f"skep volume backup {name}_rows")

        assert "a stop for each backup" in project.run("skep plan --all-notes 2>&1")
        check_load(project, name, f"skep volume restore {name}_rows --replace", name)


@pytest.mark.parametrize("name", NAMES)
def test_data_copy_has_the_rows(manager, name):
    source, copy = f"source-{name}", f"copy-{name}"
    with prepare(manager, name, source) as project:
        project.run(f"{DEPLOY}; skep exec db {IMAGES[name].write}")

        try:
            command = f"skep deploy --stack {copy} --data-from {source} --clean-with none"
            check_load(project, name, command, copy)
        finally:
            manager.skep("stack", "rm", copy, check=False)
