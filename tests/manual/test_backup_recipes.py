"""The recipes of docs/reference/backup-recipes.md, each with its real database, on one node."""

from __future__ import annotations

import shlex
from functools import partial

import msgspec
import pytest
import yaml

from skep.api.recipes.declared import find_database
from skep.api.types.services import ServiceSpec
from tests.integration.application.images import save_database
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.support.s3_server import run_s3
from tests.support.schedules import POSTPONE_SCHEDULES
from tests.support.waiting import wait_until

pytestmark = [needs_hosts, pytest.mark.timeout(400)]

HOSTS = 1
PASSWORD = "db-password"
CREATE = "CREATE TABLE orders (item text); INSERT INTO orders VALUES ('kept')"
SQL = (CREATE, "UPDATE orders SET item = 'lost'", "SELECT item FROM orders")
REDIS = ("SET item kept", "SET item lost", "GET item")
# Each client logs in with the password, which the restore must have brought back. It uses the
# container's address, at which no temporary server listens.
PSQL = f'PGPASSWORD={PASSWORD} psql -At -h "$(hostname)" -U "${{POSTGRES_USER:-postgres}}" -c "$1"'
MYSQL = f'MYSQL_PWD={PASSWORD} mysql -h "$(hostname)" -u root -N shop -e "$1"'
MONGO = (
    f'eval "$1" --quiet -h "$(hostname)" -u boss -p {PASSWORD} --authenticationDatabase admin -c o'
)
SQLITE = "sqlite3 -cmd '.timeout 30000' /data/app.db \"$1\""
UPSERT = "echo 1,{} | mongoimport --type csv -f _id,item --mode upsert"
DOCUMENTS = (
    UPSERT.format("kept"),
    UPSERT.format("lost"),
    "mongoexport --type csv -f item --noHeaderLine",
)
WITH_UPLOAD = (
    f"{CREATE}; SELECT writefile('/data/upload', 'beside')",
    SQL[1],
    f"{SQL[2]} WHERE length(readfile('/data/upload')) = 6",
)
SWEDISH = (*SQL[:2], f"{SQL[2]} WHERE 'anna' < 'Bo' AND 'z' < 'ä'")
# The row is larger than the dump's default limit, and its escapes exceed the server's.
LARGE_ROW = (
    "CREATE TABLE Orders (item text, body longblob) SELECT 'kept' item, REPEAT(CHAR(0), 26e6) body",
    SQL[1],
    f"{SQL[2]} WHERE LENGTH(body) = 26e6",
)
MYSQL_SETTINGS = {
    "command": "--lower-case-table-names=1 --innodb-page-size=8k --max-allowed-packet=32M",
    "environment": {"MYSQL_DATABASE": "shop"},
}


def configure(recipe, environment=(), **fields):
    """Return a recipe whose service has more settings."""
    compose = yaml.safe_load(recipe)
    compose["services"]["db"].update(fields)
    compose["services"]["db"].setdefault("environment", {}).update(environment)
    return compose


def configure_postgres_with_wal_volume():
    compose = configure(
        example("database.md", "postgres"),
        command="postgres -c password_encryption=md5 -c 'cluster_name=the shop'",
        volumes=["rows:/var/lib/postgresql/data", "wal:/var/lib/postgresql"],
        environment={
            "POSTGRES_USER": "Shop-Owner",
            "PGDATABASE": "postgres",
            "POSTGRES_INITDB_ARGS": "-E UTF8 --locale-provider=icu --icu-locale='sv'",
            "POSTGRES_INITDB_WALDIR": "/var/lib/postgresql/wal",
        },
    )
    # The load would fail on this table if it ran the init scripts.
    target = "/docker-entrypoint-initdb.d/first.sql"
    compose["services"]["db"]["configs"] = [{"source": "first", "target": target}]
    configs = {"first": {"content": "\\c postgres\nCREATE TABLE first ();"}}
    return compose | {"volumes": {"rows": None, "wal": None}, "configs": configs}


RECIPES = {
    "postgres": (configure(example("database.md", "postgres")), PSQL, SQL),
    "postgres-wal": (configure_postgres_with_wal_volume(), PSQL, SWEDISH),
    "mysql": (configure(example("backup-recipes.md", "mysql"), **MYSQL_SETTINGS), MYSQL, LARGE_ROW),
    "mariadb": (
        configure(example("backup-recipes.md", "mariadb"), **MYSQL_SETTINGS),
        "grep -qx port=3306 /var/lib/mysql/.my-healthcheck.cnf && "
        "mariadb --defaults-extra-file=/var/lib/mysql/.my-healthcheck.cnf -e 'DO 0' && "
        + MYSQL.replace("mysql", "mariadb"),
        LARGE_ROW,
    ),
    "mongo": (
        configure(
            example("backup-recipes.md", "mongo"),
            command="--auth --directoryperdb --wiredTigerCacheSizeGB=0.25",
            environment={"MONGO_INITDB_ROOT_USERNAME": "boss"},
        ),
        MONGO,
        DOCUMENTS,
    ),
    "redis": (
        configure(
            example("backup-recipes.md", "redis"),
            command=f"--appendonly yes --appenddirname log --databases 32 --requirepass {PASSWORD}",
            environment={"REDISCLI_AUTH": PASSWORD},
        ),
        "redis-cli -e -n 31 $1",
        REDIS,
    ),
    "redis-stop": (
        configure(example("backup-recipes.md", "redis"), command=f"--requirepass {PASSWORD}"),
        f"REDISCLI_AUTH={PASSWORD} redis-cli -e $1",
        REDIS,
    ),
    "redis-rdb": (
        configure(example("backup-recipes.md", "redis"), command="--dbfilename a.rdb --port 7000"),
        "redis-cli -p 7000 -e $1",
        REDIS,
    ),
    "sqlite": (
        configure(
            example("backup-recipes.md", "sqlite"), healthcheck={"test": "true", "interval": "1s"}
        ),
        SQLITE,
        WITH_UPLOAD,
    ),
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


def flush(manager, stack):
    """Run the command that precedes a move's copy."""
    text = manager.docker("service", "inspect", "-f", "{{json .Spec}}", f"{stack}_db").stdout
    spec = msgspec.json.decode(text, type=ServiceSpec)
    script = find_database(spec.TaskTemplate, spec.Labels).build_flush()
    manager.docker("exec", find_container(manager, stack), "sh", "-c", script)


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
        pytest.param(
            name, marks=[pytest.mark.soak] if name in ("mysql", "mariadb", "mongo") else []
        )
        for name in RECIPES
    ],
)
def test_recipe_brings_the_rows_back(swarm, name):
    manager, (compose, client, (create, change, read)) = swarm[0], RECIPES[name]
    manager.docker("load", stdin=save_database(name.partition("-")[0]))
    deploy(manager, name, yaml.safe_dump(compose))
    run_client(manager, name, client, create)

    assert "dump lacks" not in shell.run(manager, f"skep volume backup {name}_rows")
    run_client(manager, name, client, change)
    flush(manager, name)
    assert "is proven" in shell.run(manager, f"skep volume trial {name}_rows", timeout_s=200)
    shell.run(manager, f"skep volume restore {name}_rows --replace", timeout_s=200)

    assert run_client(manager, name, client, read) == "kept"
    manager.docker("stack", "rm", name)


@pytest.mark.usefixtures("s3")
@pytest.mark.parametrize(
    "name",
    [
        *("postgres-wal", "redis", "sqlite"),
        *(pytest.param(name, marks=pytest.mark.soak) for name in ("mysql", "mariadb", "mongo")),
    ],
)
def test_data_copy_has_the_rows_and_its_own_password(swarm, name):
    manager, (compose, client, (create, _, read)) = swarm[0], RECIPES[name]
    source, copy = f"source-{name}", f"copy-{name}"
    manager.docker("load", stdin=save_database(name.partition("-")[0]))
    deploy(manager, source, yaml.safe_dump(compose))
    run_client(manager, source, client, create)
    (shell.home(manager) / "other.txt").write_text("other")
    text = yaml.safe_dump(compose | {"secrets": {"db_password": {"file": "other.txt"}}})

    deploy(
        manager, f"--data-from {source} --clean-with none {copy}", text.replace(PASSWORD, "other")
    )

    assert run_client(manager, copy, client.replace(PASSWORD, "other"), read) == "kept"
    manager.docker("stack", "rm", source, copy)


@pytest.mark.usefixtures("s3")
def test_cancelled_dumps_do_not_crash_postgres(swarm):
    """As the first process, it would take a killed orphan for a crash, and empty this table."""
    manager = swarm[0]
    manager.docker("load", stdin=save_database("postgres"))
    compose = configure(
        example("database.md", "postgres"), command="-c max_prepared_transactions=1"
    )
    deploy(manager, "busy", yaml.safe_dump(compose))
    sql = partial(run_client, manager, "busy", PSQL)
    sql("CREATE UNLOGGED TABLE cache AS SELECT 'kept'; CREATE TABLE orders ()")
    sql("BEGIN; LOCK orders; PREPARE TRANSACTION 'lock'")
    blocked = "SELECT count(*) FROM pg_locks WHERE NOT granted"
    commands = {
        "skep volume backup -d busy_rows": "skep volume cancel busy_rows",
        "skep stack deploy -d --data-from busy --clean-with none idle": "skep stack rollback idle",
    }

    for count, (start, cancel) in enumerate(commands.items(), 1):
        shell.run(manager, start)
        wait_until(lambda count=count: sql(blocked) == str(count), "a blocked dump", 120)
        shell.run(manager, cancel)
        top = partial(manager.docker, "top", find_container(manager, "busy"))
        wait_until(lambda top=top: "pg_dump" not in top().stdout, "the dump's end", 60)

        assert sql("TABLE cache") == "kept"
    manager.docker("stack", "rm", "busy")


def test_uncleaned_copy_is_named_after_its_failed_deploy(swarm):
    manager, (compose, *_) = swarm[0], RECIPES["redis"]
    manager.docker("load", stdin=save_database("redis"))
    db = compose["services"]["db"] | {"x-skep": {"database": "redis"}}
    job = {"image": db["image"], "command": "false", "x-skep": {"cleans-data": True}}
    deploy(manager, "raw", yaml.safe_dump(compose | {"services": {"db": db, "clean": job}}))

    command = "skep stack deploy -c compose.yaml --data-from raw --clean-with clean dirty"
    shell.run(manager, command, exit_code=1)

    assert "uncleaned" in shell.run(manager, "skep volume ls --filter name=dirty_rows")
    assert "`skep volume rm dirty_rows` deletes it" in shell.run(manager, "skep stack rm dirty raw")


@pytest.mark.usefixtures("s3")
@pytest.mark.parametrize(
    "name",
    ["postgres", "redis", *(pytest.param(n, marks=pytest.mark.soak) for n in ("mysql", "mariadb"))],
)
def test_health_check_and_backup_of_skep_init_work(swarm, name):
    manager, (compose, client, (create, change, read)) = swarm[0], RECIPES[name]
    manager.docker("load", stdin=save_database(name))
    db = {k: v for k, v in compose["services"]["db"].items() if k not in ("x-skep", "healthcheck")}
    stack, file = f"init-{name}", shell.home(manager) / "compose.yaml"
    file.write_text(yaml.safe_dump(compose | {"name": stack, "services": {"db": db}}))

    shell.run(manager, f"skep init --write; {POSTPONE_SCHEDULES}; skep deploy", timeout_s=200)

    assert "(healthy)" in manager.docker("ps", f"--filter=name={stack}_db").stdout
    manager.docker("exec", find_container(manager, stack), "sh", "-c", client, "sh", create)
    shell.run(manager, f"skep volume backup {stack}_rows", timeout_s=200)
    run_client(manager, stack, client, change)
    shell.run(manager, f"skep volume restore {stack}_rows --replace", timeout_s=200)
    assert run_client(manager, stack, client, read) == "kept"
    manager.docker("stack", "rm", stack)


@pytest.mark.slow
@pytest.mark.usefixtures("s3")
def test_dump_omits_no_other_file_silently(swarm):
    manager, folder = swarm[0], "/var/lib/postgresql/data"
    manager.docker("load", stdin=save_database("postgres"))
    compose = configure(example("database.md", "postgres"), {"PGDATA": f"{folder}/pg"})
    del compose["services"]["db"]["x-skep"]["backup"]
    deploy(manager, "other", yaml.safe_dump(compose))

    run_client(manager, "other", "touch $1", f"{folder}/pg/notes.txt")
    assert f"such as {folder}/pg/notes.txt" in shell.run(manager, "skep volume backup other_rows")
    run_client(manager, "other", "touch $1", f"{folder}/cat.jpg")
    assert f"such as {folder}/cat.jpg" in shell.run(manager, "skep volume backup other_rows", 1)
    manager.docker("stack", "rm", "other")


FOLDERS = """
services:
  db:
    image: redis:8
    user: redis
    command: [sleep, "1000"]
    stop_signal: SIGKILL
    volumes: [{type: volume, source: rows, target: /data, volume: {subpath: a/b}}]
    deploy:
      labels: {skep.backup.dump: echo kept, skep.backup.load: cat >/data/$$2}
  parent:
    image: postgres:17
    command: [sleep, "1000"]
    stop_signal: SIGKILL
    volumes: ["parent:/var/lib/postgresql"]
    deploy:
      labels: {skep.backup.dump: echo kept, skep.backup.load: tee $$PGDATA/rows $$PGDATA/../log}
volumes: {rows: , parent: }
"""


@pytest.mark.usefixtures("s3")
def test_load_fills_a_subpath_but_no_volume_of_the_image(swarm):
    manager = swarm[0]
    for name in ("redis", "postgres"):
        manager.docker("load", stdin=save_database(name))
    manager.docker("run", "--rm", "-v", "folders_rows:/v", "redis:8", "mkdir", "-p", "/v/a/b")
    deploy(manager, "folders", FOLDERS)
    shell.run(manager, "skep volume backup folders_rows folders_parent", timeout_s=200)

    shell.run(manager, "skep volume restore folders_rows --replace", timeout_s=200)
    shell.run(manager, "! skep volume restore folders_parent --replace 2>error", timeout_s=200)

    assert run_client(manager, "folders", "cat /data/$1", "1000") == "kept"
    assert "image, at /var/lib/postgresql/data," in (shell.home(manager) / "error").read_text()
    manager.docker("stack", "rm", "folders")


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
