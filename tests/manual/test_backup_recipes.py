"""The recipes of docs/reference/backup-recipes.md, each with its real database, on one node."""

from __future__ import annotations

import shlex

import pytest

from tests.integration.application.images import save_database
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.support.s3_server import run_s3
from tests.support.waiting import wait_until

pytestmark = [needs_hosts, pytest.mark.timeout(400)]

HOSTS = 1
PASSWORD = "db-password"
CREATE = "CREATE TABLE orders (item text); INSERT INTO orders VALUES ('kept')"
SQL = (CREATE, "UPDATE orders SET item = 'lost'", "SELECT item FROM orders")
REDIS = ("SET item kept", "SET item lost", "GET item")
# Each client logs in with the password, which the restore must have brought back.
PSQL = f'PGPASSWORD={PASSWORD} psql -At -h "$(hostname)" -c "$1"'
MYSQL = f'MYSQL_PWD={PASSWORD} mysql -u root -N shop -e "$1"'
SQLITE = "sqlite3 -cmd '.timeout 30000' /data/app.db \"$1\""
RECIPES = {
    "postgres": (example("database.md", "postgres"), PSQL, SQL),
    "mysql": (example("backup-recipes.md", "mysql"), MYSQL, SQL),
    "mariadb": (example("backup-recipes.md", "mariadb"), MYSQL.replace("mysql", "mariadb"), SQL),
    "redis": (example("backup-recipes.md", "redis"), "redis-cli -e $1", REDIS),
    "redis-hook": (example("backup-recipes.md", "redis-hook"), "redis-cli -e $1", REDIS),
    "sqlite": (example("backup-recipes.md", "sqlite"), SQLITE, SQL),
}


@pytest.fixture(scope="module")
def s3(swarm):
    manager = swarm[0]
    with run_s3(manager.network) as server:
        manager.docker("secret", "create", "backups", "-", stdin=server.build_secret().encode())
        manager.docker("secret", "create", "db_password", "-", stdin=PASSWORD.encode())
        manager.skep("cluster", "label", "skep.backup.repository=backups")
        yield server


def deploy(manager, stack, compose):
    (shell.home(manager) / "compose.yaml").write_text(compose)
    shell.run(manager, f"skep stack deploy -c compose.yaml {stack}", timeout_s=200)


def find_container(manager, stack):
    return manager.docker("ps", "-q", f"--filter=name={stack}_db.1.").stdout.strip() or "none"


def run_client(manager, stack, client, statement):
    """Return the output of a statement, as soon as the database accepts it."""
    results = []

    def has_succeeded():
        command = ("exec", find_container(manager, stack), "sh", "-c", client, "sh", statement)
        results.append(manager.docker(*command, check=False))
        return results[-1].returncode == 0

    wait_until(has_succeeded, statement, 120)
    return results[-1].stdout.strip()


@pytest.mark.usefixtures("s3")
@pytest.mark.parametrize(
    "name",
    [
        pytest.param(name, marks=[pytest.mark.soak] if name in ("mysql", "mariadb") else [])
        for name in RECIPES
    ],
)
def test_recipe_brings_the_rows_back(swarm, name):
    manager, (compose, client, (create, change, read)) = swarm[0], RECIPES[name]
    manager.docker("load", stdin=save_database(name.partition("-")[0]))
    deploy(manager, name, compose)
    run_client(manager, name, client, create)

    shell.run(manager, f"skep volume backup {name}_rows")
    run_client(manager, name, client, change)
    shell.run(manager, f"skep volume restore {name}_rows --replace", timeout_s=200)

    assert run_client(manager, name, client, read) == "kept"
    manager.docker("stack", "rm", name)


SHOP = """
services:
  db:
    image: busybox
    command: sleep 1000
    stop_signal: SIGKILL
    volumes: ["rows:/data"]
    deploy:
      labels:
        skep.backup.before: echo before >>/data/log
        skep.backup.after: echo after >>/data/log
        skep.backup.dump: echo first; mkdir /data/tried && exec sleep 999; echo last
        skep.backup.load: cat >/data/rows
volumes:
  rows:
"""


def test_killed_daemon_leaves_no_partial_dump_for_plain_restic(swarm, s3):
    manager = swarm[0]
    deploy(manager, "shop", SHOP)
    volume, locks = manager.root / "data/volumes/shop_rows/_data", s3.buckets / "backups/locks"
    manager.skep("volume", "backup", "shop_rows", "--detach")
    wait_until(lambda: (volume / "tried").exists() and any(locks.glob("*")), "the dump", 60)

    manager.kill()
    manager.start()

    wait_until(lambda: "completed" in find_operation(manager), "the second attempt", 120)
    variables = shlex.join(f"{name}={value}" for name, value in s3.get_variables().items())
    plain = example("backup-recipes.md", "plain")
    shell.run(manager, f"export {variables} RESTIC_CACHE_DIR=cache\n{plain}")
    assert (shell.home(manager) / "restored/dump").read_text() == "first\nlast\n"
    assert (volume / "log").read_text() == "before\nafter\n" * 2
    assert "sleep 999" not in manager.docker("top", find_container(manager, "shop")).stdout
    assert "\n2 snapshots" in s3.run_restic("snapshots", "--no-lock", "--tag=skep.source=shop_rows")
    assert list(locks.glob("*")) == []  # the server deletes an empty folder


def find_operation(manager):
    lines = manager.skep("volume", "operations", check=False).lower().splitlines()
    return next((line for line in lines if "shop_rows" in line), "")
