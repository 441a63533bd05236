"""A load of MySQL or MariaDB ends with a sound server, and is compared with its dump."""

from dataclasses import replace

import pytest

from skep.api.recipes.inventory import NOT_COMPARED
from tests.integration.databases.servers import daemon, damage, serve, split_inventory
from tests.manual.conftest import needs_hosts
from tests.support.waiting import wait_until

__all__ = ["daemon", "serve"]

pytestmark = [needs_hosts, pytest.mark.timeout(600)]

MARIADB, MYSQL = "mariadb:10.11", "mysql:9"
TAGS = [MARIADB, pytest.param(MYSQL, marks=pytest.mark.soak)]
ACCOUNT = ("MYSQL_DATABASE=app", "MYSQL_USER=app", "MYSQL_PASSWORD=of-app")
# The database's name comes before `mysql`, which has the accounts and the time zones.
ROWS = r"""
    USE app; CREATE TABLE orders (item text); INSERT INTO orders VALUES ('a'), ('b'), ('c');
    CREATE TABLE `it's ``odd` (body blob); INSERT INTO `it's ``odd` VALUES ('),(\n('), (x'00ff27');
    CREATE TABLE sessions (n int) ENGINE=MEMORY; INSERT INTO sessions VALUES (1);
    CREATE DEFINER = app VIEW paid AS SELECT item FROM orders;
    CREATE DEFINER = app VIEW shipped AS SELECT item FROM paid;
    create trigger noted BEFORE UPDATE ON orders FOR EACH ROW SET @n = 1;
    CREATE USER reader; SET time_zone = 'Asia/Tokyo';
    CREATE EVENT nightly ON SCHEDULE EVERY 1 DAY DO DO 0;
"""
MANAGE = "CREATE USER other; GRANT SELECT ON app.* TO other; ALTER USER app IDENTIFIED BY 'new'"
SHIPPED = "SELECT count(*) FROM app.shipped"
# A load names five differences.
LOSSES = {
    "data": {
        "DELETE FROM app.orders LIMIT 1": "rows of app.orders: 2, but the dump has 3",
        "DROP TABLE app.`it's ``odd`": "rows of app.it's `odd: missing",
        "DROP USER reader": "account reader@%: missing",
    },
    "programs": {
        "DROP VIEW app.shipped": "view app.shipped: missing",
        "DROP TRIGGER app.noted": "routines and triggers of app: missing",
        "DROP EVENT app.nightly": "recurring events of app: missing",
    },
}


def start(serve, tag):
    server = serve(tag, variables=ACCOUNT)
    server.ask(ROWS)
    return server


@pytest.mark.parametrize("tag", TAGS)
def test_load_has_the_state_that_its_statements_need(serve, tag):
    server = start(serve, tag)
    engine = "ARCHIVE" if tag == MARIADB else "EXAMPLE"
    server.ask(f"INSTALL PLUGIN {engine} SONAME 'ha_{engine.lower()}.so'")
    server.ask(f"CREATE TABLE app.old (n int) ENGINE={engine}")
    wide = ", ".join(f"c{n} char(255)" for n in range(40))
    server.ask(f"SET innodb_strict_mode = OFF; CREATE TABLE app.wide ({wide}) CHARSET latin1")
    if tag == MYSQL:
        server.ask("CREATE TABLESPACE `a b`; CREATE TABLE app.placed (n int) TABLESPACE `a b`")

    loaded = server.clone().restore(server.dump())

    assert loaded.ask(SHIPPED) == "3"
    assert f"ENGINE={engine}" in loaded.ask("SHOW CREATE TABLE app.old")
    accounts = "SELECT user, host FROM mysql.user ORDER BY 1, 2"
    assert loaded.ask(accounts) == server.ask(accounts)


@pytest.mark.soak
def test_persisted_settings_and_certificates_are_carried(serve):
    server = start(serve, MYSQL)
    server.ask("SET PERSIST max_connections = 77; SET PERSIST sql_require_primary_key = ON")
    certificates = 'cat "$data"/*.pem'

    loaded = server.clone().restore(server.dump())

    assert loaded.ask("SELECT @@max_connections") == "77"
    assert loaded.run_script(certificates).stdout == server.run_script(certificates).stdout != ""
    differences = server.clone().list_differences(damage(server, "RESET PERSIST max_connections"))
    assert differences == {"setting max_connections: missing"}


@pytest.mark.parametrize("tag", TAGS)
@pytest.mark.parametrize("losses", LOSSES)
def test_damaged_load_fails(serve, tag, losses):
    server = start(serve, tag)

    differences = server.clone().list_differences(damage(server, ";".join(LOSSES[losses])))

    assert differences >= set(LOSSES[losses].values())


@pytest.mark.parametrize("tag", TAGS)
def test_data_copy_is_compared(serve, tag):
    server = start(serve, tag)

    copy = server.clone().restore(server.dump(is_copy=True), is_copy=True)

    assert copy.ask(SHIPPED) == "3"
    dump = damage(server, "DELETE FROM app.orders LIMIT 1", is_copy=True)
    differences = server.clone().list_differences(dump, is_copy=True)
    assert differences == {"rows of app.orders: 2, but the dump has 3"}


@pytest.mark.parametrize("tag", TAGS)
def test_writes_during_a_dump_are_no_difference(serve, tag):
    server = start(serve, tag)
    insert = "INSERT INTO app.orders VALUES ('busy');"
    write = server.database.build_script(f'yes "{insert}" | as_root $client')
    server.node.docker("exec", "-d", server.name, "sh", "-c", write)
    wait_until(lambda: int(server.ask(SHIPPED)) > 100, "the first writes", 60)

    dump = server.dump()
    server.stop()

    rows = server.clone().restore(dump).ask(SHIPPED)
    assert f"-- rows of app.orders\t{rows}".encode() in split_inventory(dump)[1]


def test_earlier_dump_loads_without_a_comparison(serve):
    server = start(serve, MARIADB)
    body, _ = split_inventory(server.dump())
    loaded = server.clone()

    assert loaded.load(body.split(b"\n", 1)[1]) == (0, f"{NOT_COMPARED}the dump has no inventory")
    assert loaded.start().ask(SHIPPED) == "3"


def test_dump_names_the_history_that_it_lacks(serve):
    server = start(serve, MARIADB)
    server.ask("CREATE TABLE app.prices (n int) WITH SYSTEM VERSIONING")

    dump = server.dump(warning="the dump lacks the history of app.prices")

    assert b"-- rows of app.prices\t0" in split_inventory(dump)[1]


def test_failed_dump_ends_with_an_error(serve):
    server = start(serve, MARIADB)
    server.ask("DROP TABLE app.orders")  # the views need it

    with pytest.raises(AssertionError, match="references invalid table"):
        server.dump()


@pytest.mark.soak
@pytest.mark.parametrize(("former", "tag"), [("mysql:8.0", MYSQL), ("mariadb:10.5", MARIADB)])
def test_newer_major_version_can_manage_the_loaded_accounts(serve, former, tag):
    server = start(serve, former)
    server.ask("CREATE DATABASE shop; CREATE FUNCTION shop.two() RETURNS int NO SQL RETURN 2")

    loaded = server.clone(tag=tag).restore(server.dump())

    assert loaded.ask(f"{MANAGE}; {SHIPPED}; SELECT shop.two()").split() == ["3", "2"]


@pytest.mark.soak
def test_account_that_could_not_log_in_to_the_newer_version_fails_the_load(serve):
    server = serve("mysql:8.0")
    server.ask("CREATE USER old IDENTIFIED WITH mysql_native_password BY 'secret'")

    (difference,) = server.clone(tag=MYSQL).list_differences(server.dump())

    assert difference.startswith("account old@% needs mysql_native_password")


def test_account_with_its_own_host_gets_a_new_password(serve):
    variables = (*ACCOUNT, "MARIADB_USER_HOST=10.%")
    server = serve(MARIADB, variables=variables)
    server.stop()

    server = replace(server, variables=(*variables, "MYSQL_PASSWORD=new")).start()

    has_password = "SELECT password = PASSWORD('new') FROM mysql.user WHERE user = 'app'"
    check = server.database.recipe.set_passwords
    assert (server.ask(has_password), server.run_script(check).returncode) == ("1", 0)
    assert server.run_script(f"MYSQL_PASSWORD=other\n{check}").returncode == 1
