"""Services on macvlan, bridge and plugin networks, as docs/reference/networks.md describes them."""

import pytest

from tests.integration.cluster.services import create_service, tasks, wait_for_tasks
from tests.integration.cluster.task_networks import run_managed_driver
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

SERVER = "busybox", "httpd", "-f", "-h", "/etc"
ON_THE_LAN = {"192.168.1.": "10.231.0."}
WEB = {"web:1": "--stop-grace-period 0s --restart-delay 200ms " + " ".join(SERVER)}
STACK = """
services:
  web:
    image: busybox
    command: httpd -f -h /etc
    stop_grace_period: 0s
    networks: [front, local, lan]
    ports: ["8080:80", {target: 80, published: 8081, mode: host}]
    deploy: {placement: {constraints: [node.role == manager]}}
networks:
  front:
  local: {external: true}
  lan: {driver: macvlan, driver_opts: {parent: eth0}, internal: true}
"""


def list_endpoints(hosts, network):
    """Return the host, short id and address of each running container on a network."""
    return [
        (host, container["Id"][:12], endpoint["IPAddress"])
        for host in hosts
        for container in host.get("/containers/json")
        if (endpoint := container["NetworkSettings"]["Networks"].get(network))
    ]


def fetch_hostname(host, address):
    return host.run("curl", "-sm2", "--noproxy", "*", f"{address}/hostname", check=False).strip()


def wait_for_answer(host, address, container):
    """Wait until a container answers: a task runs before its server listens."""
    wait_until(lambda: fetch_hostname(host, address) == container, f"{container} at {address}")


def assert_reachable_on_lan(swarm):
    endpoints = list_endpoints(swarm, "lan")
    assert len({address for _, _, address in endpoints}) == 3
    for host, container, address in endpoints:
        # A macvlan interface cannot reach its own parent.
        wait_for_answer(swarm[host.number - 1], address, container)


def remove_web(swarm, network):
    swarm[0].docker("service", "rm", "web")
    wait_until(lambda: not list_endpoints(swarm, network), "the containers to end")
    remove_network(swarm[0], network)


def remove_network(host, name):
    wait_until(lambda: not host.docker("network", "rm", name, check=False).returncode, f"rm {name}")


def test_macvlan_takes_each_nodes_configuration(swarm):
    manager, worker, late = swarm

    def configure(host):
        own_range = {"64/28": f"{64 + 16 * host.number}/28"}
        shell.run(host, example("networks.md", "node-config", ON_THE_LAN | own_range))

    configure(manager)
    configure(worker)
    shell.run(manager, example("networks.md", "config-from", WEB))
    reason = 'network lan on this node: configuration network "lan_conf" does not exist'
    wait_until(
        lambda: any(
            task["Status"]["State"] == "rejected" and reason in task["Status"]["Err"]
            for task in tasks(manager, "web")
        ),
        "the node without the configuration to reject its task",
    )
    configure(late)
    wait_for_tasks(manager, "web", 3)

    assert_reachable_on_lan(swarm)
    network = manager.get("/networks/lan")
    assert (network["Scope"], network["ConfigFrom"]) == ("swarm", {"Network": "lan_conf"})
    assert network["IPAM"]["Config"][0]["IPRange"] == "10.231.0.64/28"
    plain = worker.docker("run", "--rm", "--network=lan", "--ip=10.231.0.90", "busybox", "ip", "a")
    assert "10.231.0.90/24" in plain.stdout
    assert "is in use" in worker.docker("network", "rm", "lan_conf", check=False).stderr
    remove_web(swarm, "lan")
    for host in swarm:
        remove_network(host, "lan_conf")


def test_managers_assign_unique_addresses_on_macvlan_beside_the_routing_mesh(swarm):
    manager, worker, _ = swarm
    published = {"--replicas": "-p 8090:80 --replicas"}
    shell.run(manager, example("networks.md", "swarm-macvlan", ON_THE_LAN | WEB | published))
    wait_for_tasks(manager, "web", 3)

    assert_reachable_on_lan(swarm)
    unseen = {container for _, container, _ in list_endpoints(swarm, "lan")}
    wait_until(
        lambda: unseen.discard(fetch_hostname(manager, f"{worker.address}:8090")) or not unseen,
        "all tasks to answer on the published port",
    )
    assert len(manager.get("/services/web")["Endpoint"]["VirtualIPs"]) == 1
    remove_web(swarm, "lan")


def test_stack_has_bridge_and_macvlan_beside_an_overlay_and_published_ports(swarm):
    manager, worker, _ = swarm
    manager.docker("network", "create", "--config-only", "--subnet=10.77.0.0/24", "base")
    manager.docker("network", "create", "-d=bridge", "--scope=swarm", "--config-from=base", "local")
    (shell.home(manager) / "stack.yml").write_text(STACK)
    shell.run(manager, "skep stack deploy --detach -c stack.yml shop")
    wait_for_tasks(manager, "shop_web", 1)

    [(_, container, address)] = list_endpoints(swarm, "local")
    assert (address, manager.get("/networks/shop_lan")["Driver"]) == ("10.77.0.2", "macvlan")
    wait_for_answer(manager, address, container)
    wait_for_answer(worker, f"{manager.address}:8081", container)
    wait_for_answer(manager, f"{worker.address}:8080", container)
    by_name = manager.docker("exec", container, "wget", "-qO-", "http://web/hostname")
    assert by_name.stdout.strip() == container
    plain = manager.docker("run", "--rm", "--network=local", "busybox", "true", check=False)
    assert "not manually attachable" in plain.stderr
    manager.docker("stack", "rm", "shop")
    wait_until(lambda: "10.77.0.1" not in manager.run("ip", "addr"), "the bridge's removal")


def test_plugin_network_survives_a_kill_and_is_deleted_after_its_last_task(swarm):
    manager, worker, _ = swarm
    with run_managed_driver(manager, "fabric"), run_managed_driver(worker, "fabric"):
        manager.docker("network", "create", "-d", "fabric", "--scope=swarm", "far")
        create_service(manager, "web", "--mode=global", "--network=far", *SERVER)
        wait_for_tasks(manager, "web", 2)
        errors = [task["Status"].get("Err", "") for task in tasks(manager, "web")]
        assert sum("missing plugin" in error for error in errors) == 1
        worker.kill()
        worker.start()

        endpoints = list_endpoints(swarm, "far")
        assert [fetch_hostname(host, ip) == name for host, name, ip in endpoints] == [True] * 2
        remove_web(swarm, "far")
        wait_until(lambda: all(": tp" not in host.run("ip", "link") for host in swarm), "clean-up")


@pytest.mark.parametrize(
    ("flags", "reason"),
    [
        (["-d=absent"], 'plugin "absent" not found'),
        (["-d=macvlan", "-o=macvlan_mode=x"], "mode 'x' is not valid"),
    ],
)
def test_network_that_no_node_could_create_is_refused(swarm, flags, reason):
    result = swarm[0].docker("network", "create", "--scope=swarm", *flags, "bad", check=False)
    assert reason in result.stderr


def check_name_precedes_local_ids(manager, name):
    manager.docker("network", "create", "-d=bridge", "--scope=swarm", name)
    assert manager.get(f"/networks/{name}")["Name"] == name
    manager.docker("network", "rm", name)
    assert name not in [network["Name"] for network in manager.get("/networks")]


def test_name_of_swarm_network_precedes_id_prefix_of_local_network(swarm):
    check_name_precedes_local_ids(swarm[0], swarm[0].get("/networks/bridge")["Id"][:6])


@pytest.fixture
def ambiguous_prefix(swarm):
    """Provide a character that begins the ids of two local networks on the manager."""
    ids = []
    while len({id_[0] for id_ in ids}) == len(ids):
        ids.append(swarm[0].docker("network", "create", "--config-only", f"n{len(ids)}").stdout)
    yield ids[-1][0]
    swarm[0].docker("network", "rm", *map(str.strip, ids))


def test_name_of_swarm_network_precedes_id_prefix_of_several_local_networks(
    swarm, ambiguous_prefix
):
    check_name_precedes_local_ids(swarm[0], ambiguous_prefix)

    assert "multiple IDs" in swarm[0].docker("network", "rm", ambiguous_prefix, check=False).stderr
