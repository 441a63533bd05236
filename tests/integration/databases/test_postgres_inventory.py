"""PostgreSQL's load is compared with its dump's inventory, and carries the volume's settings."""

import re

import pytest

from skep.api.recipes.inventory import COMPARED, DIFFERENCE, NOT_COMPARED, PERMITS_DIFFERENCES
from skep.api.recipes.recipe import WARNING_PREFIX
from tests.integration.databases.postgres_servers import Server, load_images
from tests.integration.node.conftest import new_node, with_busybox
from tests.manual.conftest import needs_hosts
from tests.support.waiting import wait_until

pytestmark = [needs_hosts, pytest.mark.timeout(300)]

SHOP = r"""
CREATE ROLE app LOGIN PASSWORD 'of-app';
CREATE ROLE "it's ""$(id)"" ä";
CREATE EXTENSION citext;
CREATE TABLE orders AS SELECT 'item ' || n AS item FROM generate_series(1, 3) n;
CREATE TABLE large AS SELECT n, repeat('x', 1000) FROM generate_series(1, 12000) n;
CREATE TABLE logins (at timestamptz DEFAULT now());
CREATE FUNCTION log_login() RETURNS event_trigger LANGUAGE plpgsql AS
    'BEGIN INSERT INTO public.logins DEFAULT VALUES; END';
CREATE EVENT TRIGGER logins ON login EXECUTE FUNCTION log_login();
CREATE VIEW shipped AS TABLE orders;
ALTER ROLE app SET work_mem = '5MB';
ALTER ROLE ALL SET lock_timeout = '9s';
ALTER DATABASE postgres SET search_path = "$user", public, "it's, odd";
ALTER ROLE app IN DATABASE postgres SET app.key = 'a=b''\';
REVOKE CONNECT ON DATABASE postgres FROM PUBLIC;
GRANT CONNECT ON DATABASE postgres TO app;
ALTER SYSTEM SET shared_preload_libraries = pg_stat_statements;
ALTER SYSTEM SET log_line_prefix = '%m ''\ ';
ALTER SYSTEM SET archive_command = 'cp %p /production';
SELECT pg_create_physical_replication_slot('reader');
CREATE DATABASE "a=b 'c'" ENCODING LATIN1 LOCALE 'C' TEMPLATE template0;
\connect -reuse-previous=on "dbname='a=b \'c\''"
SET client_encoding = UTF8;
CREATE TABLE "two
lines	ä" ("and
here" text);
INSERT INTO "two
lines	ä" VALUES ('\.'), ('-- Database "other" dump'), ('COPY a FROM stdin;'), (NULL);
CREATE TABLE no_columns AS SELECT;
CREATE TABLE child (n int) INHERITS (no_columns);
INSERT INTO child VALUES (1);
CREATE TYPE size AS ENUM ('a', 'b', 'c', 'd', 'e', 'f');
CREATE TABLE hashed (size size) PARTITION BY HASH (size);
CREATE TABLE even PARTITION OF hashed FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE odd PARTITION OF hashed FOR VALUES WITH (MODULUS 2, REMAINDER 1);
INSERT INTO hashed SELECT unnest(enum_range(NULL::size));
CREATE MATERIALIZED VIEW stale AS TABLE child;
INSERT INTO child VALUES (2);
ALTER DATABASE "a=b 'c'" SET default_transaction_read_only = on;
"""
EDIT_FILES = """
cd $PGDATA
echo 'max_connections = 77' >>postgresql.conf
echo "include 'own.conf'" >>postgresql.conf
echo 'work_mem = 7MB' >own.conf
echo 'host all app 10.9.8.7/32 reject' >>pg_hba.conf
echo private >server.key
"""
STATE = """
SHOW max_connections; SHOW work_mem; SHOW shared_preload_libraries; SHOW log_line_prefix;
SELECT setrole::regrole, setconfig FROM pg_db_role_setting ORDER BY 2;
SELECT unnest(datacl)::text FROM pg_database WHERE datname = 'postgres' ORDER BY 1;
SELECT address FROM pg_hba_file_rules WHERE auth_method = 'reject';
SELECT pg_read_file('server.key');
TABLE orders;
"""
CHURN = """
for n in $(seq 100000); do
    echo "INSERT INTO orders VALUES ($n); DELETE FROM orders WHERE item = '$((n - 7))';
        CREATE ROLE r$n; ALTER ROLE app SET work_mem = '$((n + 64))'; ALTER ROLE app PASSWORD 'p$n';
        SELECT pg_sleep(0.01);"
done | psql -U postgres -q >/dev/null &
for n in $(seq 100000); do
    echo "CREATE TABLE t$n AS SELECT 1; SELECT pg_sleep(0.1);"
done | psql -U postgres -q >/dev/null &
"""


@pytest.fixture(scope="module")
def node():
    with with_busybox(new_node()) as node:
        load_images(node, 17, 18)
        yield node


@pytest.fixture(scope="module")
def shop(node, tmp_path_factory):
    server = Server(node, tmp_path_factory.mktemp("work")).start()
    server.sql(SHOP)
    server.shell(EDIT_FILES)
    node.docker("restart", server.name)
    return server.wait()


@pytest.fixture
def dump(shop):
    shop.dump()
    return shop.folder / "dump"


@pytest.fixture
def target(node, shop):
    server = Server(node, shop.folder)
    yield server
    node.docker("rm", "-f", server.name, check=False)


def select(result, prefix):
    lines = result.stderr.splitlines()
    return [line.removeprefix(prefix) for line in lines if line.startswith(prefix)]


def check_compared(result):
    assert (result.returncode, len(select(result, COMPARED))) == (0, 1), result.stderr


def edit(dump, pattern, replacement):
    text, count = re.subn(pattern, replacement, dump.read_bytes(), count=1, flags=re.MULTILINE)
    assert count == 1
    dump.write_bytes(text)


@pytest.mark.parametrize("major", [17, 18])
def test_load_has_the_rows_and_settings_and_names_the_rest(shop, dump, target, major):
    target.major = major

    result = target.load(None, "--memory=200m")

    check_compared(result)
    assert select(result, WARNING_PREFIX) == [
        "the dump lacks the setting archive_command, the replication slot reader"
    ]
    assert target.start().sql(STATE) == shop.sql(STATE)
    assert target.sql("SELECT count(*) FROM pg_stats WHERE tablename = 'orders'") == "1"
    assert "production" not in target.shell("cat $PGDATA/*.conf").stdout


@pytest.mark.parametrize(
    ("statement", "difference"),
    [
        ("DROP VIEW shipped", "table postgres.public.shipped: missing"),
        (
            "DELETE FROM large WHERE n = 5",
            "table postgres.public.large: 11999 rows, but the dump has 12000 rows",
        ),
        ("DROP EXTENSION citext", "extension citext in postgres: missing"),
        ("ALTER ROLE app PASSWORD 'other'", "password of app: changed"),
        ("ALTER ROLE app NOLOGIN", "rights of app: changed"),
        ("ALTER ROLE app RESET work_mem", "setting work_mem of app: missing"),
        (
            "ALTER SYSTEM RESET log_line_prefix",
            "setting log_line_prefix in postgresql.auto.conf: missing",
        ),
    ],
)
def test_damaged_load_fails(dump, target, statement, difference):
    edit(dump, b"^(?=-- version of)", f"SET search_path = public; {statement};\n".encode())

    result = target.load()

    assert (result.returncode, select(result, DIFFERENCE)) == (1, [difference]), result.stderr


def test_truncated_dump_fails(dump, target):
    dump.write_bytes(dump.read_bytes().partition(b"item 2")[0])

    assert select(target.load(), DIFFERENCE) == ["the dump is truncated"]


def test_earlier_dump_loads_without_a_comparison(shop, target):
    shop.dump("pg_dumpall -U postgres")

    result = target.load()

    assert (result.returncode, select(result, NOT_COMPARED)) == (0, ["the dump has no inventory"])
    assert target.start().sql("SELECT count(*) FROM orders") == "3"


def test_rejected_setting_is_named_and_fails_the_load_unless_permitted(dump, target):
    edit(dump, b"^-- setting max_connections", b"-- setting old_connections")
    reason = "the server does not start with the dump's settings: see old_connections"

    refused = target.load()
    target.node.docker("volume", "rm", target.name)
    permitted = target.load(None, f"--env={PERMITS_DIFFERENCES}=true")

    assert (refused.returncode, select(refused, DIFFERENCE)) == (1, [reason])
    assert (permitted.returncode, select(permitted, DIFFERENCE)[0]) == (0, reason)
    assert target.start().sql("SELECT count(*) FROM orders") == "3"


def test_copy_is_compared_and_has_neither_passwords_nor_the_files_settings(shop, target):
    shop.dump(shop.database.build_copy_dump())

    result = target.load(target.database.build_copy_load())

    check_compared(result)
    assert not re.search(b"SCRAM|production|server.key", (target.folder / "dump").read_bytes())
    assert "the setting shared_preload_libraries" in select(result, WARNING_PREFIX)[0]


def test_changes_during_the_dump_are_no_difference(node, target):
    busy = Server(node, target.folder).start()
    busy.sql("CREATE ROLE app; CREATE TABLE orders (item text)")
    node.docker("exec", "-d", busy.name, "sh", "-c", f"{CHURN}wait")
    wait_until(lambda: busy.sql("SELECT count(*) > 5 FROM orders") == "t", "some rows", 60)

    busy.dump()
    node.docker("rm", "-f", busy.name)

    check_compared(target.load())


def test_dump_names_a_database_that_it_cannot_read(target):
    target.start().sql("CREATE DATABASE closed ALLOW_CONNECTIONS false")
    target.sql("\\connect template1\nDROP DATABASE postgres")

    assert target.dump().endswith("allow no connections: closed\n")
