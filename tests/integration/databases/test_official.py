"""The stand-ins behave as the manuals of the official images say."""

import gzip

import pytest

from tests.integration.databases.official import make_image
from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.images import docker_archive
from tests.manual.conftest import needs_hosts
from tests.support.waiting import wait_until

pytestmark = [needs_hosts, pytest.mark.timeout(300)]

POSTGRES = ("-e", "POSTGRES_PASSWORD=secret")
PSQL = "psql -h 127.0.0.1 -U postgres -XAtc"
MARIADB = "mariadb -h 127.0.0.1 -u app -psecret shop -Ne"


@pytest.fixture(scope="module")
def daemon():
    with with_busybox(new_node()) as node:
        yield node


@pytest.fixture
def node(daemon):
    yield daemon
    daemon.remove_containers()
    daemon.remove_volumes()


def start(node, tag, *flags):
    node.docker("load", stdin=docker_archive([make_image(tag)]))
    node.docker("run", "-d", "--name=db", *flags, tag)


def ask(node, client, question):
    """Return a client's answer, as soon as the server gives one."""
    answers = []

    def has_answered():
        answers.append(node.docker("exec", "db", *client.split(), question, check=False))
        return answers[-1].returncode == 0

    wait_until(has_answered, f"an answer to {question}", 120)
    return answers[-1].stdout.strip()


@pytest.mark.parametrize(
    ("major", "volume", "data"),
    [(17, "/var/lib/postgresql/data", ""), (18, "/var/lib/postgresql", "/18/docker")],
)
def test_postgres_has_its_version_paths_and_locale(node, major, volume, data):
    start(node, f"postgres:{major}", *POSTGRES)

    settings = "current_setting('data_directory'), current_setting('server_version_num')::int / 1e4"
    answer = ask(node, PSQL, f"SELECT {settings}, datcollate FROM pg_database LIMIT 1").split("|")

    assert (answer[0], int(float(answer[1])), answer[2]) == (volume + data, major, "en_US.utf8")
    assert [mount["Destination"] for mount in node.inspect("db")["Mounts"]] == [volume]
    assert ask(node, "psql -h /var/run/postgresql -U postgres -XAtc", "SELECT 1") == "1"


@pytest.mark.parametrize("has_older_data", [False, True])
def test_postgres_18_refuses_the_former_path_and_older_data(node, has_older_data):
    mount = "rows:/var/lib/postgresql/data"
    if has_older_data:
        start(node, "postgres:17", *POSTGRES, "-v", mount)
        ask(node, PSQL, "SELECT 1")
        node.remove_containers()
        mount = "rows:/var/lib/postgresql"

    start(node, "postgres:18", *POSTGRES, "-v", mount)

    assert node.docker("wait", "db").stdout == "1\n"
    assert "/var/lib/postgresql" in node.docker("logs", "db").stderr


def test_init_scripts_run_in_order_and_only_once(node, tmp_path):
    (tmp_path / "1.sql").write_text("CREATE TABLE steps AS SELECT 'sql' AS name")
    (tmp_path / "2.sql.gz").write_bytes(gzip.compress(b"INSERT INTO steps VALUES ('gz')"))
    insert = 'psql -U "$POSTGRES_USER" -c "INSERT INTO steps VALUES (\'${BASH:+bash}\')"'
    (tmp_path / "3.sh").write_text(f"#!/bin/bash\n{insert}\n")
    (tmp_path / "3.sh").chmod(0o755)
    tmp_path.chmod(0o755)
    start(node, "postgres:17", *POSTGRES, "-v", f"{tmp_path}:/docker-entrypoint-initdb.d:ro")
    ask(node, PSQL, "SELECT 1")

    node.docker("restart", "db")

    assert ask(node, PSQL, "TABLE steps").split() == ["sql", "gz", "bash"]


@pytest.mark.soak
def test_mariadb_reads_its_folder_of_settings_and_has_a_health_script(node, tmp_path):
    (tmp_path / "own.cnf").write_text("[mysqld]\nmax_connections=77\n")
    tmp_path.chmod(0o755)
    variables = ("RANDOM_ROOT_PASSWORD=1", "DATABASE=shop", "USER=app", "PASSWORD=secret")
    flags = (f"--env=MARIADB_{variable}" for variable in variables)

    start(node, "mariadb:10.11", *flags, "-v", f"{tmp_path}:/etc/mysql/conf.d:ro")

    answer = ask(node, MARIADB, "SELECT @@max_connections, @@socket")
    assert answer.split() == ["77", "/run/mysqld/mysqld.sock"]
    assert ask(node, "healthcheck.sh --connect", "--innodb_initialized") == ""


@pytest.mark.soak
def test_mongodb_runs_init_scripts_and_then_asks_for_a_login(node, tmp_path):
    (tmp_path / "first.js").write_text("db.orders.insertOne({item: 'tea'})")
    tmp_path.chmod(0o755)
    variables = ("ROOT_USERNAME=root", "ROOT_PASSWORD=secret", "DATABASE=shop")
    flags = (f"--env=MONGO_INITDB_{variable}" for variable in variables)
    query = "db.orders.findOne().item"

    start(node, "mongo:8", "--hostname=db", *flags, "-v", f"{tmp_path}:/docker-entrypoint-initdb.d")

    url = "mongodb://root:secret@db/shop?authSource=admin"
    assert ask(node, f"mongosh --quiet {url} --eval", query) == "tea"
    assert node.docker("exec", "db", "mongosh", "shop", "--eval", query, check=False).returncode
