"""The examples of cluster-setup.md, swarm.md and operations.md, run in order on one cluster."""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator

import pytest

from skep.process.version import installed_version
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan, start_all
from tests.integration.cluster.services import load_busybox
from tests.integration.cluster.swarm import (
    configs,
    is_leaderless,
    nodes,
    wait_for_managers,
    wait_for_node_state,
)
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.support.waiting import wait_until

pytestmark = needs_hosts


@pytest.fixture(scope="module")
def hosts() -> Iterator[Cluster]:
    """Provide two managers and a worker, set up as in the manual; the tests build on each other."""
    with hosts_on_a_lan(3) as hosts:
        start_all(hosts)
        address = {"10.0.0.1": hosts[0].address}
        output = shell.run(hosts[0], example("cluster-setup.md", "init", address))
        worker_token, manager_token = re.findall(r"SWMTKN-\S+", output)
        for host, token in ((hosts[1], manager_token), (hosts[2], worker_token)):
            shell.run(host, example("cluster-setup.md", "join", {**address, "SWMTKN-1-...": token}))
        wait_for_managers(hosts[0], 2)
        hosts[0].docker("config", "create", "kept", "/etc/hosts")
        yield hosts


def join_as_printed(host: Host, manager: Host, role: str) -> None:
    output = shell.run(manager, f"docker swarm join-token {role}")
    shell.run(host, *re.findall(r"docker swarm join --token .*", output))


def test_nodes_have_their_roles(hosts: Cluster) -> None:
    statuses = {name: node["ManagerStatus"] for name, node in nodes(hosts[1]).items()}

    assert statuses == {"host0": "Leader", "host1": "Reachable", "host2": ""}


def test_new_cluster_passes_the_check(hosts: Cluster) -> None:
    assert "Leader" in shell.run(hosts[1], example("cluster-setup.md", "check"))


def test_prune_frees_containers_and_images(hosts: Cluster) -> None:
    host = hosts[2]
    load_busybox([host])
    host.docker("create", "busybox")

    shell.run(host, example("recovery.md", "prune", {"prune ": "prune --force "}))

    assert (host.docker("ps", "-aq").stdout, host.docker("images", "-q").stdout) == ("", "")


def test_join_tokens_get_a_lifetime(hosts: Cluster) -> None:
    """The next test joins with such a token."""
    shell.run(hosts[0], example("swarm.md", "join-token-ttl"))

    assert hosts[0].get("/swarm")["Spec"]["Labels"] == {"skep.join-token.ttl": "24h"}


def test_worker_leaves_and_joins_again(hosts: Cluster) -> None:
    manager, _, worker = hosts
    before = worker.info()["NodeID"]

    shell.run(worker, "docker swarm leave --force")
    join_as_printed(worker, manager, "worker")

    assert worker.info()["LocalNodeState"] == "active"
    manager.docker("node", "rm", "--force", before)
    wait_for_node_state(manager, worker, "Ready")


def test_remaining_manager_forces_a_new_cluster(hosts: Cluster) -> None:
    manager, lost, worker = hosts
    lost.crash()
    wait_until(lambda: is_leaderless(manager), "the loss of the quorum", 30)

    shell.run(manager, example("recovery.md", "force-new-cluster"))

    assert configs(manager) == {"kept"}
    wait_for_node_state(manager, worker, "Ready")


def test_backup_is_restored_on_another_machine(hosts: Cluster) -> None:
    manager, _, other = hosts
    shell.run(manager, example("swarm.md", "backup"))
    shutil.copytree(shell.home(manager), shell.home(other), dirs_exist_ok=True)
    manager.crash()

    restore = example("swarm.md", "restore")
    for commands in (restore, f"skep cluster verify cluster.bak --key-file cluster.key\n{restore}"):
        other.docker("swarm", "leave", "--force")
        shell.run(other, commands)

        assert configs(other) == {"kept"}


def test_version_command_prints_skeps_own_version(hosts: Cluster) -> None:
    assert shell.run(hosts[2], example("compatibility.md", "version")) == f"{installed_version()}\n"
