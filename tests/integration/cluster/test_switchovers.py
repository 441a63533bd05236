"""Real nodes run a group's switchover command before they stop its primary."""

import time

import pytest

from agent.startup.systemd import STOP_MARKER
from manager.orchestrator.groups.core.rule import SETTLE_NS
from skep.process.times import from_api_time
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.replication import create_group, read_roles
from tests.integration.cluster.services import host_of, load_busybox, running_tasks
from tests.integration.cluster.swarm import create_swarm
from tests.integration.cluster.task_networks import create_network
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]


def wait_for_roles(manager, *roles):
    expected = {slot: role for slot, role in enumerate(roles, 1) if role}
    wait_until(lambda: read_roles(manager, "db") == expected, f"the roles {expected}", 90)


def wait_until_group_has_settled(manager):
    """Wait until no report is recent, since the last member to report would be replaced first."""

    def has_settled():
        objects = *running_tasks(manager, "db"), *manager.get("/nodes")
        return time.time_ns() > max(from_api_time(x["UpdatedAt"]) for x in objects) + SETTLE_NS

    wait_until(has_settled, "the group to settle", 60)


def test_update_drain_and_shutdown_each_move_the_role():
    """These members hold no election, so only the command can move the role."""
    with hosts_on_a_lan(3) as hosts:
        create_swarm(hosts, managers=3)
        load_busybox(hosts)
        create_network(hosts[0], "net")
        tasks = create_group(hosts[0], "db", "--network=net", "--update-monitor=1s")
        first, second, third = (host_of(hosts, tasks[slot]) for slot in (1, 2, 3))
        wait_until_group_has_settled(third)

        third.docker("service", "update", "--force", "--quiet", "db", timeout_s=240)
        wait_for_roles(third, "synced", "primary", "synced")
        replaced = sorted(running_tasks(third, "db"), key=lambda task: task["CreatedAt"])
        assert [task["Slot"] for task in replaced] == [2, 3, 1]

        assert "db.2 is not running" in third.skep("node", "drain", second.hostname)
        wait_for_roles(third, "primary", None, "synced")
        third.skep("node", "activate", second.hostname)
        wait_for_roles(third, "primary", "synced", "synced")

        (first.root / "exec" / STOP_MARKER).touch()
        first.stop()
        wait_until(lambda: read_roles(third, "db").get(2) == "primary", "the new primary", 90)
