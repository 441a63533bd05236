"""Network and IPAM plugins on Docker's Go library, on a host with its own network namespace."""

import pytest

from tests.integration.cluster.hosts import hosts_on_a_lan, start_all
from tests.integration.cluster.services import load_busybox
from tests.integration.cluster.task_networks import run_managed_driver
from tests.integration.node.images import BUSYBOX
from tests.manual import shell
from tests.manual.pages import example
from tests.support.go_plugins import run_legacy_plugin, run_managed_plugin
from tests.support.waiting import wait_until

BOTH = "--driver=fabric", "--ipam-driver=leases"
POOL = {"10.88.0.0_24", "10.88.0.100"}


@pytest.fixture(scope="module")
def shared_host():
    with hosts_on_a_lan(1) as hosts:
        start_all(hosts)
        load_busybox(hosts)
        [host] = hosts
        (host.root / "leases").mkdir()
        env = {"LEASES": str(host.root / "leases"), "TRACE": str(host.root / "trace")}
        prefix = "nsenter", f"--net=/run/netns/{host.network.namespace(0)}"
        with (
            run_legacy_plugin(host, "fabric", "network", env=env, prefix=prefix),
            run_legacy_plugin(host, "leases", "ipam", env=env),
        ):
            yield host


@pytest.fixture
def host(shared_host):
    """Yield the host; afterwards, check that the plugins have released everything."""
    host = shared_host
    (host.root / "trace").write_text("")
    yield host
    host.remove_containers()
    host.docker("network", "prune", "-f")
    wait_until(lambda: not list_leases(host) and ": tp" not in host.run("ip", "link"), "clean-up")
    assert "network.plugin_call_failed" not in host.log.read_text()


def list_leases(host):
    return {path.name for path in (host.root / "leases").iterdir()}


def read_trace(host):
    return (host.root / "trace").read_text()


def run(host, network, script, *flags):
    result = host.docker("run", "--rm", f"--net={network}", *flags, "busybox", "sh", "-ec", script)
    assert "WARNING" not in result.stderr
    return result.stdout


def test_containers_talk_over_the_plugins_interfaces_and_addresses(host):
    assert "64 bytes from 10.88.0.101" in shell.run(host, example("network-plugins.md", "create"))
    network = host.get("/networks/back")
    assert (network["Driver"], network["IPAM"]["Driver"]) == ("fabric", "leases")

    host.docker("network", "disconnect", "back", "db")
    wait_until(lambda: list_leases(host) == POOL, "the release of both addresses")
    host.docker("network", "connect", "--ip=10.88.0.7", "back", "db")
    host.run(str(BUSYBOX), "ping", "-c1", "10.88.0.7")


def test_plugin_chooses_prefix_and_routes_and_receives_ports(host):
    options = "--subnet=10.89.0.0/24", "-o=prefix=fab", "-o=route=10.90.0.0/16"
    host.docker("network", "create", "-d=fabric", *options, "net")

    output = run(host, "net", "ip route; ip link", "-p=8080:80", "--mac-address=02:00:00:00:00:07")

    assert "default via 10.89.0.1 dev fab0" in output
    assert "10.90.0.0/16 via 10.89.0.1 dev fab0" in output
    assert "02:00:00:00:00:07" in output
    [program] = (line for line in read_trace(host).splitlines() if "ProgramExternal" in line)
    assert '"HostPort":8080' in program


def test_null_ipam_leaves_the_address_to_the_plugin_and_the_route_to_gwbridge(host):
    host.docker("network", "create", "-d=fabric", "--ipam-driver=null", "net")
    routes = run(host, "name=net,driver-opt=address=10.91.0.5/24", "ip route").splitlines()
    assert routes[0].split()[::4] == ["default", "eth1"]
    assert any(route.startswith("10.91.0.0/24 dev eth0") for route in routes)


@pytest.mark.parametrize("driver", [["-d=bridge"], ["-d=macvlan", "-o=parent=eth0"]])
def test_ipam_plugin_serves_built_in_driver(host, driver):
    host.docker("network", "create", *driver, "--ipam-driver=leases", "--ipv6", "net")
    host.docker("run", "-d", "--name=db", "--network=net", "busybox", "sleep", "1000")
    output = run(host, "net", "ping -4 -c1 db; ip addr; ip route")
    assert "64 bytes from 10.88.0.101" in output
    assert "fd88::66/64" in output
    assert "default via 10.88.0.100" in output


@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        ("refuse", "plugin fabric: NetworkDriver.Join: no port is free"),
        ("missing", "take the interface missing from the plugin fabric"),
    ],
)
def test_failed_start_releases_address_and_endpoint(host, fault, reason):
    host.docker("network", "create", *BOTH, "net")
    with pytest.raises(AssertionError, match=reason):
        run(host, f"name=net,driver-opt=join={fault}", "true")
    wait_until(lambda: list_leases(host) == POOL and "tph" not in host.run("ip", "link"), "release")


def test_kill_during_join_is_repaired_and_spares_running_containers(host):
    host.docker("network", "create", *BOTH, "net")
    host.docker("run", "-d", "--name=db", "--network=net", "busybox", "sleep", "1000")
    start = shell.start(host, "docker run -d --net name=net,driver-opt=join=hang busybox true || :")
    wait_until(lambda: read_trace(host).count("JoinRequest") == 2, "the call that hangs")

    host.kill()
    shell.finish(start)
    host.start()

    wait_until(lambda: list_leases(host) == {*POOL, "10.88.0.101"}, "the address's release")
    wait_until(lambda: host.run("ip", "link").count(": tph") == 1, "the endpoint's removal")
    run(host, "net", "ping -c1 db")


def test_managed_plugins_serve_a_network_and_stay_enabled_for_it(host):
    with (
        run_managed_driver(host, "acme/net"),
        run_managed_plugin(host, "acme/ipam", "ipam", "ipamdriver"),
    ):
        host.docker("network", "create", "-d=acme/net", "--ipam-driver=acme/ipam", "net")
        run(host, "net", "ping -c1 10.88.0.100")
        assert host.get("/networks/net")["Driver"] == "acme/net:latest"
        for name in ("acme/net", "acme/ipam"):
            assert "in use" in host.docker("plugin", "disable", name, check=False).stderr
        host.docker("network", "rm", "net")
        host.docker("plugin", "disable", "acme/net")
