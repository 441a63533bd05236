"""Three managers on slow and broken links. The tests build on each other."""

from __future__ import annotations

import base64
import os

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.releases import UpgradableHost, cache_release
from tests.integration.cluster.shaping import LinkShape
from tests.integration.cluster.swarm import (
    ELECTION_TIMEOUT_S,
    create_swarm,
    leader_of,
    wait_for_managers,
    write_with_retry,
)
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

HOSTS = MANAGERS = 3
HEARTBEAT = "5s"
NEEDS_NEW_SWARM = True


def read_term(manager: Host) -> int:
    return int(manager.get("/cluster/status")["Term"])


def read_findings(manager: Host) -> str:
    return str([finding["Reason"] for finding in manager.get("/cluster/overview")["Problems"]])


def split_leader(swarm: Cluster) -> tuple[Host, Host]:
    """Return the leader and a follower."""
    leader = leader_of(swarm)
    return leader, next(host for host in swarm if host is not leader)


def test_large_write_on_a_slow_link_keeps_the_leader(swarm: Cluster) -> None:
    leader, follower = split_leader(swarm)
    term = read_term(leader)
    shape = LinkShape(rate_bps=3_000_000, delay_s=0.075, loss=0.002)

    with leader.network.shaped(0, 1, 2, shape=shape):
        wait_until(lambda: "manager-link-slow" in read_findings(leader), "the finding")
        content = base64.b64encode(os.urandom(740_000))
        follower.docker("config", "create", "large", "-", stdin=content)
        assert "manager-link-saturated" in read_findings(leader)

    wait_until(lambda: "manager-link" not in read_findings(leader), "the findings to end", 60)
    assert read_term(leader) == term


def test_election_tick_keeps_the_leader_through_an_outage_also_after_a_restart(
    swarm: Cluster,
) -> None:
    shell.run(swarm[0], example("swarm.md", "election-tick"))
    _, restarted = split_leader(swarm)
    wait_until(lambda: restarted.get("/swarm")["Spec"]["Raft"]["ElectionTick"] == 200, "the spec")
    restarted.stop()
    restarted.start()
    wait_for_managers(restarted, MANAGERS)
    leader = leader_of(swarm)

    def count(event: str) -> int:
        return restarted.log.read_text().count(event)

    term, losses, roles = read_term(leader), count("raft.peer_lost"), count("raft.role")

    # A connection breaks after 4 s of silence, long after the default time-out.
    leader.network.partition(leader.number)
    try:
        wait_until(lambda: count("raft.peer_lost") > losses, "a broken connection")
    finally:
        leader.network.heal()

    write_with_retry(restarted, ELECTION_TIMEOUT_S)
    assert (read_term(restarted), count("raft.role")) == (term, roles)


@pytest.mark.timeout(300)  # it restarts a manager until the other one leads
def test_older_follower_takes_large_writes_and_holds_back_the_ticks() -> None:
    with hosts_on_a_lan(2, UpgradableHost) as hosts:
        first, second = hosts
        first.program = second.program = cache_release("0.3.0")
        create_swarm(hosts, managers=2, heartbeat="5s")
        second.change_release(None)
        wait_for_managers(second, 2)

        def elect_second() -> bool:
            # A restart ends the quorum of two managers, and either can win the next election.
            if leader_of(hosts) is first:
                first.change_release(first.program)
                wait_for_managers(second, 2)
            return leader_of(hosts) is second

        wait_until(elect_second, "the upgraded manager to lead", 180)
        term = read_term(second)

        with first.network.shaped(0, 1, shape=LinkShape(rate_bps=3_000_000)):
            content = base64.b64encode(os.urandom(740_000))
            second.docker("config", "create", "large", "-", stdin=content)

        assert read_term(second) == term
        second.skep("cluster", "update", "--election-tick=50", check=False)
        assert second.get("/swarm")["Spec"]["Raft"]["ElectionTick"] == 10

        first.change_release(None)
        wait_for_managers(second, 2)
        wait_until(lambda: second.get("/cluster/status")["Schema"] >= 4, "the newer schema")
        second.skep("cluster", "update", "--election-tick=50")
        assert second.get("/swarm")["Spec"]["Raft"]["ElectionTick"] == 50
