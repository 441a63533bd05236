"""The failover guide's database on booted systems, through an upgrade and a reboot."""

import pytest

from tests.integration.failover.group import TIMEOUT_S
from tests.integration.failover.images import save_member_bases
from tests.integration.machines.fleet import boot_fleet
from tests.integration.node.debian import package_for
from tests.manual.pages import example
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.soak, pytest.mark.timeout(3600)]

_PSQL = "psql -XAtq -vON_ERROR_STOP=1 -U postgres"
# One session by the service's name, which commits a row each second until /tmp/stop exists.
_WRITE_ROWS = f"""
until [ -e /tmp/stop ]; do echo 'INSERT INTO orders DEFAULT VALUES RETURNING id;'; sleep 1; done |
    PGPASSWORD=secret {_PSQL} -h shop_db >/tmp/acks 2>&1
echo $? >/tmp/exit-code
"""


@pytest.fixture(scope="module")
def fleet():
    package = package_for("debian12")
    with boot_fleet("debian12", "debian12", "debian12") as fleet:
        fleet.flags = f"--yes --package {package}"
        fleet.run(f"skep cluster init admin@node1 {fleet.flags}")
        fleet.run(f"skep node add admin@node2 admin@node3 {fleet.flags}")
        (fleet.home / "images.tar").write_bytes(save_member_bases())
        (fleet.home / "compose.yaml").write_text(example("database-failover.md", "compose.yaml"))
        fleet.run("docker load -i images.tar; printf secret | docker secret create db_password -")
        fleet.run("skep deploy --resolve-image never")
        query(fleet, "CREATE TABLE orders (id serial)")
        yield fleet


def query(fleet, statement):
    return fleet.run(f"skep exec db {_PSQL} -c '{statement}'").split()


def find_member(server):
    return server.docker("ps", "-qf", "name=shop_db")


def run_in_member(server, script, *flags):
    return server.docker("exec", *flags, find_member(server), "sh", "-c", script)


def is_primary(server):
    return run_in_member(server, f"{_PSQL} -c 'SELECT pg_is_in_recovery()'") == "f"


@pytest.mark.parametrize(
    ("command", "advice"),
    [
        ("docker service scale shop_db=1", "needs 3 replicas"),
        ("docker service update --replicas 2 shop_db", "needs 3 replicas"),
        (
            "sed 1d compose.yaml | docker stack deploy -d --resolve-image never -c - shop",
            "would end the replication group",
        ),
        ("skep secret rotate shop_db_replication", "docker service scale shop_db=0"),
    ],
    ids=["one-replica", "two-replicas", "docker-stack-deploy", "members-secret"],
)
def test_change_that_would_break_the_group_is_refused(fleet, command, advice):
    inspect = "docker service inspect -f '{{json .Spec}}' shop_db"
    spec = fleet.run(inspect)

    assert advice in fleet.run(command, exit_code=1)
    assert fleet.run(inspect) == spec


def test_cluster_upgrade_keeps_the_members_and_an_open_session(fleet):
    # No release has groups yet, so the nodes pose as an earlier build of this version.
    for server in fleet.servers:
        (revision,) = server.root.glob("usr/lib/skep/lib/*/site-packages/skep/process/revision")
        revision.write_text("0000000")
        server.run("systemctl", "restart", "skep")
    wait_until_whole(fleet)
    members = [*map(find_member, fleet.servers)]
    client = min(fleet.servers, key=is_primary)
    run_in_member(client, _WRITE_ROWS, "--detach")

    output = fleet.run(f"skep cluster upgrade {fleet.flags}", timeout_s=1200)

    stop = "touch /tmp/stop; until [ -s /tmp/exit-code ]; do sleep 0.1; done"
    *acks, exit_code = run_in_member(client, f"{stop}; cat /tmp/acks /tmp/exit-code").splitlines()
    assert output.count(": is back with ") == 3
    assert [*map(find_member, fleet.servers)] == members
    assert acks
    assert (acks, exit_code) == (query(fleet, "TABLE orders ORDER BY id"), "0")


def test_primary_returns_from_a_reboot_as_a_standby(fleet):
    wait_until_whole(fleet)
    (order,) = query(fleet, "INSERT INTO orders DEFAULT VALUES RETURNING id")
    *standbys, primary = sorted(fleet.servers, key=is_primary)

    primary.power_off()
    wait_until(lambda: any(map(is_primary, standbys)), "a new primary", TIMEOUT_S)
    primary.power_on()

    wait_until_whole(fleet)
    assert not is_primary(primary)
    assert order in query(fleet, "TABLE orders")


def wait_until_whole(fleet):
    def is_whole():
        nodes = fleet.run("skep node ls --format {{.Status}} || true")
        roles = fleet.run("skep exec db skep-member status || true")
        return (nodes.count("Ready"), roles.count("synced")) == (3, 2)

    wait_until(is_whole, "three nodes, and two synced standbys", TIMEOUT_S)
