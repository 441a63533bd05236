"""Upgrade a cluster of a release to this version, and reboot it."""

from __future__ import annotations

import shutil

from skep.api.errors import SkepError
from skep.api.formats import CLUSTER_SCHEMA
from skep.process.version import installed_version
from tests.integration.cluster.gateway import cut_power
from tests.integration.cluster.hosts import Cluster, start_all
from tests.integration.cluster.swarm import wait_until_settled
from tests.support.waiting import wait_until


def upgrade(hosts: Cluster) -> None:
    """Upgrade the workers, then the first host, which is the manager; wait for all sessions."""
    manager = hosts[0]
    for host in reversed(hosts):
        host.change_release(None)

    def is_upgraded() -> bool:
        try:
            return manager.get("/cluster/status")["Schema"] == CLUSTER_SCHEMA and all(
                node["Status"]["State"] == "ready"
                and installed_version() in node["Description"]["Engine"]["EngineVersion"]
                for node in manager.get("/nodes")
            )
        except SkepError:  # the manager is starting
            return False

    wait_until(is_upgraded, "the new schema and the agents' sessions", 120)


def reboot(hosts: Cluster) -> None:
    """Cut the power of all hosts, and boot them with new network namespaces and an empty /run."""
    for host in hosts:
        cut_power(host)
    for host in hosts:
        shutil.rmtree(host.root / "exec")
        (host.root / "skep.pid").unlink(missing_ok=True)
        host.network.replace_host(host.number)
        host.network.plug(host.number)
    start_all(hosts)
    wait_until_settled(hosts, managers=1)
