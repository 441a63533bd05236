"""Encrypted networks of a swarm, by the docker command; where the kernel has IPsec ESP."""

from __future__ import annotations

from agent.adapters.unix_http import send_request
from tests.integration.cluster.doctor import wait_until_doctor_passes
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import create_service, wait_for_tasks, wait_until_empty
from tests.integration.cluster.steady_client import steady_load
from tests.integration.cluster.test_overlay import (
    HOSTNAME_SERVER,
    create_network,
    host_netns,
    resolve,
    sandbox,
    short_ids,
    try_http_get,
)
from tests.integration.node.node import wait_until
from tests.integration.node.packet_capture import capture_packets, needs_esp

HOSTS = 2


def states(host: Host) -> set[str]:
    """Return the indexes of the host's associations."""
    words = host.run("ip", "xfrm", "state").split()
    return {words[place + 1] for place, word in enumerate(words) if word == "spi"}


def rotate_every(manager: Host, time: str) -> None:
    """Set the time between rotations of the keys."""
    swarm = manager.get("/swarm")
    spec = {**swarm["Spec"], "Labels": {"skep.overlay.key-rotation": time}}
    with send_request(
        manager.socket, "POST", f"/swarm/update?version={swarm['Version']['Index']}", spec
    ):
        pass


@needs_esp
def test_tasks_speak_encrypted_while_keys_change_and_leave_nothing(swarm: Cluster) -> None:
    """From the first task to the last one, with nobody having to look after anything."""
    manager, worker = swarm
    made = create_network(manager, "vault_net", "--opt", "encrypted")
    vni = made["Options"]["com.docker.network.driver.overlay.vxlanid_list"]
    with capture_packets(host_netns(worker)) as seen:
        create_service(
            manager, "api", "--mode", "global", "--network", "vault_net", *HOSTNAME_SERVER
        )
        tasks = wait_for_tasks(manager, "api", 2)
        place = sandbox(swarm, tasks[0])
        wait_until(lambda: len(resolve(place, "tasks.api")) == 2, "both to be found")
        virtual = resolve(place, "api")[0]
        wait_until(
            lambda: {try_http_get(place, virtual, 80) for _ in range(8)} == short_ids(tasks),
            "both to answer",
        )

        before = [states(host) for host in swarm]
        with steady_load(place, virtual, 80, rate=20) as account:
            rotate_every(manager, "5s")
            for host, old in zip(swarm, before, strict=True):
                wait_until(lambda at=host, was=old: not was & states(at), "all new keys", 60)  # type: ignore[misc] # bound
            rotate_every(manager, "12h")

    assert account.lost == []
    assert "esp" in seen
    assert f"vxlan {vni}" not in seen
    assert [len(each) for each in before] == [4, 4]
    wait_until_doctor_passes(swarm)
    manager.docker("service", "rm", "api")
    wait_until_empty(swarm)
    for host in swarm:
        wait_until(lambda at=host: not states(at), "the associations to go")  # type: ignore[misc] # bound
        assert host.run("ip", "xfrm", "policy") == ""
        assert "-esp" not in host.run("nft", "list", "tables")
    manager.docker("network", "rm", "vault_net")
