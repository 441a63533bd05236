"""A load of MongoDB is compared with its dump's inventory."""

import pytest

from skep.api.recipes.inventory import NOT_COMPARED
from tests.integration.databases.servers import daemon, damage, serve, split_inventory
from tests.manual.conftest import needs_hosts
from tests.support.waiting import wait_until

__all__ = ["daemon", "serve"]

pytestmark = [needs_hosts, pytest.mark.soak, pytest.mark.timeout(600)]

DOCUMENTS = """
    db.orders.insertMany([{}, {}, {}]); db["it's `odd` (1)"].insertOne({});
    db.createView("paid", "orders", []); db.createUser({user: "app", pwd: "of-app", roles: []});
    db.createCollection("prices", {timeseries: {timeField: "t"}});
    db.prices.insertOne({t: new Date()})
"""
COUNT = "db.orders.countDocuments()"


def start(serve, *arguments, **fields):
    server = serve("mongo:8", "--wiredTigerCacheSizeGB=0.25", *arguments, **fields)
    server.ask(DOCUMENTS)
    return server


def test_damaged_load_fails(serve):
    server = start(serve)
    losses = {
        "documents of shop.orders: 2, but the dump has 3",
        "collection shop.it's `odd` (1): missing",
        "documents of shop.it's `odd` (1): missing",
    }

    dump = damage(
        server, "db.orders.deleteOne({}); db[\"it's `odd` (1)\"].drop(); db.dropUser('app')"
    )

    assert server.clone().list_differences(dump) == {*losses, "accounts: 1, but the dump has 2"}
    assert server.clone().list_differences(dump, is_copy=True) == losses


def test_data_copy_is_compared_without_the_accounts(serve):
    server = start(serve)

    copy = server.clone().restore(server.dump(), is_copy=True)

    assert copy.ask(f"{COUNT} + ' ' + db.getUsers().users.length") == "3 0"


def test_writes_and_expired_documents_are_no_difference(serve):
    server = start(serve, "--setParameter", "ttlMonitorSleepSecs=1")
    server.ask("""
        db.adminCommand({setParameter: 1, ttlMonitorEnabled: false});
        db.sessions.createIndex({t: 1}, {expireAfterSeconds: 0});
        db.sessions.insertOne({t: new Date()});
        db.createCollection("recent", {capped: true, size: 1e6, max: 500})
    """)
    for name in ("orders", "recent"):
        write = f"yes {{}} >/tmp/{name} & as_root mongoimport -d shop -c {name} --batchSize 5"
        script = f"mkfifo /tmp/{name}; {write} --authenticationDatabase admin /tmp/{name}"
        server.node.docker(
            "exec", "-d", server.name, "sh", "-c", server.database.build_script(script)
        )
    wait_until(lambda: server.ask("db.recent.countDocuments() >= 500") == "true", "writes", 60)

    dump = server.dump()
    server.stop()

    count = server.clone().restore(dump).ask(COUNT)
    lines = split_inventory(dump)[1]
    assert f"-- documents of shop.orders\t{count}".encode() in lines
    assert b"-- documents of shop.sessions\t1" in lines


def test_capped_collection_may_have_fewer_documents_than_its_dump(serve):
    server = start(serve)
    server.ask("db.createCollection('recent', {capped: true, size: 4096}); db.recent.insertOne({})")

    dump = damage(server, "db.recent.deleteOne({})")

    assert server.clone().restore(dump).ask(COUNT) == "3"


def test_own_load_gets_the_earlier_dump_which_loads_without_a_comparison(serve):
    server = start(serve, labels={"skep.backup.load": "mongorestore --archive"})
    loaded = server.clone(labels={})

    assert loaded.load(server.dump()) == (0, f"{NOT_COMPARED}the dump has no inventory")
    assert loaded.start().ask(COUNT) == "3"
