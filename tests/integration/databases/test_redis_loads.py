"""Redis's dump has the server's own files, and its load is compared with the dump's inventory."""

import io
import tarfile
from dataclasses import replace

import pytest

from skep.api.recipes.inventory import NOT_COMPARED
from tests.integration.databases.servers import daemon, damage, serve, split_inventory
from tests.manual.conftest import needs_hosts
from tests.support.waiting import wait_until

__all__ = ["daemon", "serve"]

pytestmark = [needs_hosts, pytest.mark.timeout(300)]

LOG = ("--appendonly", "yes")
OTHER_LOG = (*LOG, "--appendfilename", "other.aof", "--appenddirname", "logs")
SNAPSHOT = ("--dbfilename", "other.rdb")
KEYS = "redis-cli MSET a 1 b 2 c 3; redis-cli -n 5 SET d 4"
WRITE = 'while :; do echo "SET k$((n += 1)) v"; echo "SET t$n v PX 50"; done | redis-cli >/dev/null'


def list_files(dump):
    with tarfile.open(fileobj=io.BytesIO(dump)) as tar:
        return {member.name for member in tar if not member.isdir()}


def start_with_files(serve, *flags):
    """Return a server whose settings and accounts are in its volume."""
    server = serve("redis:8")
    server.ask(
        "printf '%s\\n' 'appendonly yes' 'aclfile /data/users.acl' 'dir /data/db' >redis.conf;"
        "printf 'user %s on nopass ~* &* +@all\\n' default app >users.acl;"
        """mkdir db; echo kept >"db/it's a note"; chown -R redis ."""
    )
    server.stop()
    server = replace(server, arguments=("/data/redis.conf",), flags=flags).start()
    server.ask(KEYS)
    return server


@pytest.mark.parametrize("source", [LOG, SNAPSHOT], ids=["log", "snapshot"])
@pytest.mark.parametrize("target", [LOG, OTHER_LOG, SNAPSHOT], ids=["log", "other", "snapshot"])
def test_keys_load_into_the_files_that_the_server_reads(serve, source, target):
    server = serve("redis:8", *source)
    server.ask(KEYS)

    loaded = server.clone(arguments=target).restore(server.dump())

    assert loaded.ask("redis-cli DBSIZE; redis-cli -n 5 GET d").split() == ["3", "4"]
    assert "skep" not in server.ask("ls") + loaded.ask("ls")


def test_other_files_are_carried_but_no_mounts(serve, tmp_path):
    (tmp_path / "secret").write_text("hush")
    server = start_with_files(serve, "-v", f"{tmp_path}/secret:/data/db/a secret:ro")
    dump = server.dump()

    loaded = server.clone().restore(dump)

    others = {name for name in list_files(dump) if not name.startswith("./skep-dump/")}
    assert others - {"./dump.rdb"} == {"./redis.conf", "./users.acl", "./db/it's a note"}
    assert loaded.ask("redis-cli ACL USERS; redis-cli DBSIZE").split() == ["app", "default", "3"]


@pytest.mark.parametrize("is_copy_dump", [True, False])
def test_data_copy_has_only_the_keys(serve, is_copy_dump):
    server = start_with_files(serve)
    dump = server.dump(is_copy_dump)

    loaded = server.clone(arguments=()).restore(dump, is_copy=True)

    assert loaded.ask("ls; redis-cli DBSIZE").split() == ["dump.rdb", "3"]
    assert ("./users.acl" in list_files(dump)) == (not is_copy_dump)


@pytest.mark.parametrize(
    ("command", "difference"),
    [
        ("redis-cli DEL a", "keys of database 0: 2, but the dump has 3"),
        ("redis-cli -n 5 FLUSHDB", "keys of database 5: 0, but the dump has 1"),
        ("redis-cli ACL DELUSER app; redis-cli ACL SAVE", "account app: missing"),
        ("sed -i /appendonly/d redis.conf", "settings in ./redis.conf: changed"),
        ("rm db/it*", "file ./db/it's a note: missing"),
    ],
)
def test_damaged_load_fails(serve, command, difference):
    server = start_with_files(serve)

    assert server.clone().list_differences(damage(server, command)) == {difference}


@pytest.mark.parametrize("options", [LOG, SNAPSHOT], ids=["log", "snapshot"])
def test_keys_that_have_expired_since_the_dump_are_no_difference(serve, options):
    server = serve("redis:8", *options, "--enable-debug-command", "yes")
    server.ask(
        "redis-cli DEBUG SET-ACTIVE-EXPIRE 0; redis-cli SET a 1 PX 1; redis-cli SET kept 1;"
        "redis-cli HSET h f 1; redis-cli HPEXPIRE h 1 FIELDS 1 f"
    )
    dump = server.dump()

    assert server.clone().restore(dump).ask("redis-cli KEYS '*' | grep -v h") == "kept"
    assert b"-- keys of database 0\t3" in split_inventory(dump)[1]


@pytest.mark.parametrize("may_pause", [True, False])
@pytest.mark.parametrize("options", [LOG, SNAPSHOT], ids=["log", "snapshot"])
def test_writes_and_rewrites_during_a_dump_are_no_difference(serve, options, may_pause):
    server = serve("redis:8", *options, "--auto-aof-rewrite-min-size", "20kb", "--save", "1 1")
    if not may_pause:
        server.ask("redis-cli ACL SETUSER default '-client|pause'")
    server.node.docker("exec", "-d", server.name, "sh", "-c", WRITE)
    wait_until(lambda: server.ask("redis-cli GET k1"), "the first write", 60)

    count = "redis-cli KEYS 'k*' | wc -l"
    dumps = [(server.ask(count), server.dump()) for _ in range(3)]
    server.stop()

    for written, dump in dumps:
        assert server.clone().restore(dump).ask(f"redis-cli GET k{written}") == "v"


def test_dump_leaves_no_snapshot_to_a_server_that_saves_none(serve):
    server = serve("redis:8", "--save", "")
    server.ask(KEYS)

    assert server.clone().restore(server.dump()).ask("redis-cli DBSIZE") == "3"
    assert server.ask("ls -A") == ""


@pytest.mark.parametrize("options", [LOG, SNAPSHOT], ids=["log", "snapshot"])
def test_own_load_gets_the_earlier_dump_which_loads_without_a_comparison(serve, options):
    labels = {"skep.backup.load": "cat >/data/dump.rdb"}
    server = serve("redis:8", *options, "--repl-diskless-sync-delay", "0", labels=labels)
    server.ask(KEYS)
    dump, loaded = server.dump(), server.clone(labels={})

    assert dump.startswith(b"REDIS")
    assert loaded.load(dump) == (0, f"{NOT_COMPARED}the dump has no inventory")
    assert loaded.start().ask("redis-cli DBSIZE") == "3"
