"""A load of SQLite is compared with its dump's inventory."""

import pytest

from skep.api.recipes.inventory import NOT_COMPARED
from tests.integration.databases.servers import daemon, damage, serve, split_inventory
from tests.manual.conftest import needs_hosts
from tests.support.waiting import wait_until

__all__ = ["daemon", "serve"]

pytestmark = [needs_hosts, pytest.mark.timeout(200)]

ROWS = """
    CREATE TABLE orders (item); INSERT INTO orders VALUES (1), (2), (3); PRAGMA user_version = 7;
    CREATE INDEX items ON orders (item); CREATE TABLE "it's ""odd" (a);
    CREATE VIRTUAL TABLE words USING fts5 (word);
"""
COUNT = "SELECT count(*) FROM orders"


@pytest.fixture
def server(serve):
    server = serve("app:1")
    server.ask(ROWS)
    return server


@pytest.mark.parametrize(
    ("statement", "difference"),
    [
        ("DELETE FROM orders WHERE item = 1", "rows of orders: 2, but the dump has 3"),
        ('DROP TABLE "it\'s ""odd"', "rows of it's \"odd: missing"),
        ("DROP INDEX items", "index items: missing"),
        ("PRAGMA user_version = 0", "setting user_version: 0, but the dump has 7"),
    ],
)
def test_damaged_load_fails(server, statement, difference):
    assert difference in server.clone().list_differences(damage(server, statement))


def test_writes_during_a_dump_are_no_difference(server):
    write = server.database.build_script("yes 'INSERT INTO orders VALUES (0);' | sql")
    server.node.docker("exec", "-d", server.name, "sh", "-c", write)
    wait_until(lambda: int(server.ask(COUNT)) > 3, "the first write", 60)

    dump = server.dump()

    rows = server.clone().restore(dump).ask(COUNT)
    assert f"-- rows of orders\t{rows}".encode() in split_inventory(dump)[1]


def test_earlier_dump_loads_without_a_comparison(server):
    loaded, (body, _) = server.clone(), split_inventory(server.dump())

    assert loaded.load(body) == (0, f"{NOT_COMPARED}the dump has no inventory")
    assert loaded.start().ask(COUNT) == "3"
