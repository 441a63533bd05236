"""Encrypted overlay networks, through the Docker CLI. Needs a kernel with IPsec ESP."""

from __future__ import annotations

from skep.client.connection.api_client import connect_socket
from tests.integration.cluster.doctor import wait_until_doctor_passes
from tests.integration.cluster.gateway import host_netns
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import create_service, wait_for_tasks, wait_until_empty
from tests.integration.cluster.steady_client import steady_load
from tests.integration.cluster.task_networks import (
    HOSTNAME_SERVER,
    create_network,
    resolve,
    short_ids,
    task_netns,
    try_http_get,
)
from tests.integration.node.packet_capture import capture_packets, needs_esp
from tests.support.waiting import wait_until

HOSTS = 2


def list_spis(host: Host) -> set[str]:
    """Return the SPIs of the host's IPsec security associations."""
    words = host.run("ip", "xfrm", "state").split()
    return {words[index + 1] for index, word in enumerate(words) if word == "spi"}


def set_key_rotation(manager: Host, interval: str) -> None:
    """Set the interval between key rotations."""
    swarm = manager.get("/swarm")
    spec = {**swarm["Spec"], "Labels": {"skep.overlay.key-rotation": interval}}
    with connect_socket(manager.socket).open(
        "POST", f"/swarm/update?version={swarm['Version']['Index']}", body=spec
    ):
        pass


@needs_esp
def test_traffic_stays_encrypted_during_key_rotation_and_ipsec_is_cleaned_up(
    swarm: Cluster,
) -> None:
    """IPsec is set up for the first task and removed after the last, with no manual step."""
    manager, worker = swarm
    network = create_network(manager, "vault_net", "--opt", "encrypted")
    vni = network["Options"]["com.docker.network.driver.overlay.vxlanid_list"]
    with capture_packets(host_netns(worker)) as seen:
        create_service(
            manager, "api", "--mode", "global", "--network", "vault_net", *HOSTNAME_SERVER
        )
        tasks = wait_for_tasks(manager, "api", 2)
        netns = task_netns(swarm, tasks[0])
        wait_until(lambda: len(resolve(netns, "tasks.api")) == 2, "both tasks to resolve")
        vip = resolve(netns, "api")[0]
        wait_until(
            lambda: {try_http_get(netns, vip, 80) for _ in range(8)} == short_ids(tasks),
            "both to answer",
        )

        before = [list_spis(host) for host in swarm]
        with steady_load(netns, vip, 80, rate=20) as stats:
            set_key_rotation(manager, "5s")
            for host, old in zip(swarm, before, strict=True):
                wait_until(lambda host=host, old=old: not old & list_spis(host), "all new keys", 60)  # type: ignore[misc] # bound
            set_key_rotation(manager, "12h")

    assert stats.lost == []
    assert "esp" in seen
    assert f"vxlan {vni}" not in seen
    assert [len(spis) for spis in before] == [4, 4]
    wait_until_doctor_passes(swarm)
    manager.docker("service", "rm", "api")
    wait_until_empty(swarm)
    for host in swarm:
        wait_until(lambda host=host: not list_spis(host), "the associations to go")  # type: ignore[misc] # bound
        assert host.run("ip", "xfrm", "policy") == ""
        assert "-esp" not in host.run("nft", "list", "tables")
    manager.docker("network", "rm", "vault_net")
