"""Network drivers and options: macvlan, IPv6, gateway modes, IPAM, pruning and filters."""

from __future__ import annotations

import json
import secrets
from collections.abc import Iterator
from ipaddress import ip_network

import pytest

from tests.integration.node.network_harness import run
from tests.integration.node.node import Node
from tests.support.waiting import wait_until

SLEEP = ("busybox", "sleep", "1000")
WEB = ("busybox", "sh", "-c", "mkdir /w; echo hello > /w/index.html; httpd -f -h /w")
BRIDGE = "com.docker.network.bridge."


@pytest.fixture
def node(daemon: Node) -> Iterator[Node]:
    """Yield the daemon; remove its user-defined networks afterwards, and check for leaks."""
    yield daemon
    daemon.remove_containers()
    names = daemon.docker("network", "ls", "-q", "-f", "type=custom").stdout.split()
    if names:
        daemon.docker("network", "rm", *names)
    wait_until(lambda: not any(daemon.leftovers().values()), "all resources to be released")
    ruleset = run("nft", "list", "table", "inet", f"skep-{daemon.name}").stdout
    assert "br-" not in ruleset.replace(f"br-{daemon.name}", "")


def create_network(node: Node, name: str, *flags: str) -> dict[str, object]:
    """Create a network and return its inspect output."""
    node.docker("network", "create", *flags, name)
    network: list[dict[str, object]] = json.loads(node.docker("network", "inspect", name).stdout)
    return network[0]


def exec_output(node: Node, name: str, *command: str, check: bool = True) -> str:
    """Run a command in a container and return its output."""
    return node.docker("exec", name, *command, check=check).stdout


def address_of(node: Node, name: str, field: str = "IPAddress") -> str:
    """Return the address of a container that has one network."""
    template = "{{range .NetworkSettings.Networks}}{{.%s}}{{end}}" % field  # noqa: UP031  (braces)
    return node.docker("inspect", "-f", template, name).stdout.strip()


def supports_link_type(kind: str, parent: str) -> bool:
    """Return whether the kernel supports a link type."""
    name = f"{parent}x"
    result = run("ip", "link", "add", name, "link", parent, "type", kind)
    run("ip", "link", "del", name)
    return result.returncode == 0


def test_containers_on_macvlan_reach_each_other(node: Node, parent: str) -> None:
    """They use names, and addresses from the parent's network."""
    if not supports_link_type("macvlan", parent):
        pytest.skip("the kernel has no macvlan")
    network = create_network(
        node, "mv", "-d", "macvlan", "-o", f"parent={parent}", "--subnet", "10.218.0.0/24"
    )
    node.docker("run", "-d", "--name", "one1", "--network", "mv", *SLEEP)
    node.docker("run", "-d", "--name", "two1", "--network", "mv", "--ip", "10.218.0.77", *SLEEP)

    assert network["Driver"] == "macvlan"
    assert "1 packets received" in exec_output(node, "one1", "ping", "-c1", "two1")
    assert "via 10.218.0.1" in exec_output(node, "one1", "ip", "route")
    assert "10.218.0.77" in exec_output(node, "one1", "nslookup", "two1")


def test_running_container_connects_to_and_disconnects_from_macvlan(
    node: Node, parent: str
) -> None:
    """A macvlan link has no host-side peer to delete."""
    if not supports_link_type("macvlan", parent):
        pytest.skip("the kernel has no macvlan")
    create_network(
        node, "mv", "-d", "macvlan", "-o", f"parent={parent}", "-o", "macvlan_mode=private"
    )
    node.docker("run", "-d", "--name", "one1", *SLEEP)

    node.docker("network", "connect", "mv", "one1")
    assert "eth1" in exec_output(node, "one1", "ip", "link")
    node.docker("network", "disconnect", "mv", "one1")
    assert "eth1" not in exec_output(node, "one1", "ip", "link")


@pytest.mark.parametrize("kind", ["ipvlan", "dummy", "vlan"])
def test_missing_kernel_link_type_is_reported(node: Node, parent: str, kind: str) -> None:
    """The message names the link type."""
    interface = {"ipvlan": parent, "dummy": "", "vlan": f"{parent}.7"}[kind]
    probe = ["ip", "link", "add", f"{parent}x", *(["link", parent] if kind != "dummy" else [])]
    probe += ["type", kind, *(["id", "7"] if kind == "vlan" else [])]
    is_supported = run(*probe).returncode == 0
    run("ip", "link", "del", f"{parent}x")
    driver = "ipvlan" if kind == "ipvlan" else "macvlan"
    options = ["-o", f"parent={interface}"] if interface else []

    result = node.docker("network", "create", "-d", driver, *options, "net1", check=False)
    if result.returncode == 0:
        result = node.docker("run", "--rm", "--network", "net1", "busybox", "true", check=False)

    assert (result.returncode == 0) == is_supported
    if not is_supported:
        assert f"the kernel lacks {kind} interfaces" in result.stderr


def test_dual_stack_network_publishes_ports_and_resolves_ipv6(node: Node) -> None:
    create_network(node, "six", "--ipv6", "--subnet", "fd00:218::/64", "--subnet", "10.218.1.0/24")
    node.docker("run", "-d", "--name", "web1", "--network", "six", "-p", "80", *WEB)
    ports = node.docker("port", "web1", "80").stdout.split()

    assert [port.rsplit(":", 1)[0] for port in ports] == ["0.0.0.0", "[::]"]
    ipv6 = address_of(node, "web1", "GlobalIPv6Address")
    assert ipv6.startswith("fd00:218::")
    node.docker("run", "-d", "--name", "two1", "--network", "six", *SLEEP)
    assert ipv6 in exec_output(node, "two1", "nslookup", "web1")
    assert "1 packets received" in exec_output(node, "two1", "ping", "-6", "-c1", ipv6)


def test_routed_gateway_mode_opens_published_ports_without_nat(node: Node) -> None:
    """The container is reachable at its own address, but only on its published port."""
    create_network(node, "routed1", "-o", f"{BRIDGE}gateway_mode_ipv4=routed")
    node.docker("run", "-d", "--name", "web1", "--network", "routed1", "-p", "80", *WEB)
    node.docker("run", "-d", "--name", "two1", *SLEEP)
    ip = address_of(node, "web1")

    script = f"printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc -w 3 {ip} 80"
    assert "hello" in exec_output(node, "two1", "sh", "-c", script)
    assert "1 packets received" not in exec_output(
        node, "two1", "ping", "-c1", "-W1", ip, check=False
    )


@pytest.mark.parametrize(("mode", "is_open"), [("nat", False), ("nat-unprotected", True)])
def test_nat_unprotected_mode_opens_unpublished_ports(
    node: Node, mode: str, *, is_open: bool
) -> None:
    """As in Docker 28, this includes traffic from another bridge."""
    create_network(node, "open1", "-o", f"{BRIDGE}gateway_mode_ipv4={mode}")
    node.docker("run", "-d", "--name", "web1", "--network", "open1", *WEB)
    node.docker("run", "-d", "--name", "two1", *SLEEP)
    ip = address_of(node, "web1")
    wait_until(lambda: "hello" in _fetch_page(node, "web1", ip), "the server to come up")

    assert is_open == ("hello" in _fetch_page(node, "two1", ip))


def _fetch_page(node: Node, name: str, ip: str, port: str = "80") -> str:
    script = f"printf 'GET / HTTP/1.0\r\n\r\n' | nc -w 1 {ip} {port}"
    return exec_output(node, name, "sh", "-c", script, check=False)


def test_isolated_gateway_mode_separates_containers_from_the_host(node: Node) -> None:
    """The bridge has no host address, and a manually added route does not reach the host."""
    option = ("-o", f"{BRIDGE}gateway_mode_ipv4=isolated", "-o", f"{BRIDGE}name=iso-{node.name}")
    network = create_network(node, "iso1", "--internal", *option)
    for name in ("one1", "two1"):
        node.docker("run", "-d", "--cap-add", "NET_ADMIN", "--name", name, "--network", "iso1",
                    *SLEEP)  # fmt: skip
    node.docker("run", "-d", "--name", "three1", *SLEEP)
    host = exec_output(node, "three1", "ip", "route").split()[2]

    assert "Gateway" not in str(network["IPAM"])
    assert "inet" not in run("ip", "addr", "show", f"iso-{node.name}").stdout
    assert "1 packets received" in exec_output(node, "one1", "ping", "-c1", "two1")
    exec_output(node, "one1", "ip", "route", "add", host, "dev", "eth0")
    assert "1 packets received" not in exec_output(
        node, "one1", "ping", "-c1", "-W1", host, check=False
    )
    from_host = run("busybox", "ping", "-c1", "-W1", address_of(node, "one1")).stdout
    assert "1 packets received" not in from_host


def test_host_does_not_answer_arp_on_a_bridge_for_other_interfaces(node: Node, parent: str) -> None:
    """The host and a container on an isolated network may have the same address."""
    run("ip", "addr", "add", "10.218.9.1/32", "dev", parent)
    option = ("-o", f"{BRIDGE}gateway_mode_ipv4=isolated", "--subnet", "10.218.9.0/24")
    create_network(node, "iso1", "--internal", *option)
    for name, address_in_use in (("one1", "10.218.9.1"), ("two1", "10.218.9.2")):
        node.docker(
            "run", "-d", "--name", name, "--network", "iso1", "--ip", address_in_use, *SLEEP
        )
    create_network(node, "web_net")
    published = ("-p", "80", "--add-host", "host1:host-gateway")
    node.docker("run", "-d", "--name", "web1", "--network", "web_net", *published, *WEB)
    port = node.docker("port", "web1", "80").stdout.split()[0].rsplit(":", 1)[1]

    arping = exec_output(node, "two1", "busybox", "arping", "-c2", "-w3", "10.218.9.1")

    macs = {line.split("[")[1].split("]")[0] for line in arping.splitlines() if "[" in line}
    assert {address_of(node, "one1", "MacAddress")} == {mac.lower() for mac in macs}
    # The host still answers for its own address on a bridge, and for published ports.
    gateway = exec_output(node, "web1", "ip", "route").split()[2]
    for ip in (gateway, "host1"):
        wait_until(
            lambda at=ip: "hello" in _fetch_page(node, "web1", at, port),  # type: ignore[misc] # bound
            f"{ip} to answer",
        )


def test_invalid_gateway_modes_are_refused(node: Node) -> None:
    mode = f"{BRIDGE}gateway_mode_ipv4="

    for options, message in (
        ([f"{mode}isolated"], "gateway mode 'isolated' can only be used for an internal network"),
        ([f"{mode}ajar"], "unknown gateway mode ajar"),
    ):
        flags = [flag for option in options for flag in ("-o", option)]
        result = node.docker("network", "create", *flags, "never", check=False)
        assert message in result.stderr
    assert "never" not in node.docker("network", "ls").stdout


def test_internal_network_has_no_default_route(node: Node) -> None:
    """Its containers still reach each other."""
    create_network(node, "inner1", "--internal")
    node.docker("run", "-d", "--name", "one1", "--network", "inner1", *SLEEP)
    node.docker("run", "-d", "--name", "two1", "--network", "inner1", *SLEEP)

    assert "default" not in exec_output(node, "one1", "ip", "route")
    assert "1 packets received" in exec_output(node, "one1", "ping", "-c1", "two1")


def test_bridge_and_endpoint_options_are_applied(node: Node) -> None:
    """The test covers the bridge name, MTU, ICC, interface prefix and endpoint sysctls."""
    bridge = f"s{secrets.token_hex(3)}"
    options = {
        f"{BRIDGE}name": bridge,
        f"{BRIDGE}enable_icc": "false",
        "com.docker.network.driver.mtu": "1400",
        "com.docker.network.container_iface_prefix": "lan",
    }
    flags = [flag for key, value in options.items() for flag in ("-o", f"{key}={value}")]
    network = create_network(node, "opts", *flags)
    sysctl = "com.docker.network.endpoint.sysctls=net.ipv4.conf.IFNAME.log_martians=1"
    node.docker(
        "run", "-d", "--name", "one1", "--network", f"name=opts,driver-opt={sysctl}", *SLEEP
    )
    node.docker("run", "-d", "--name", "two1", "--network", "opts", *SLEEP)

    assert network["Options"] == options
    assert run("ip", "link", "show", bridge).returncode == 0
    assert "mtu 1400" in exec_output(node, "one1", "ip", "link", "show", "lan0")
    martians = "/proc/sys/net/ipv4/conf/lan0/log_martians"
    assert exec_output(node, "one1", "cat", martians) == "1\n"
    ping = exec_output(node, "one1", "ping", "-c1", "-W1", "two1", check=False)
    assert "1 packets received" not in ping


def test_endpoint_ifname_option_names_the_interface(node: Node) -> None:
    """A static address also works in an automatically allocated subnet."""
    network = create_network(node, "opts")
    subnet = ip_network(network["IPAM"]["Config"][0]["Subnet"])  # type: ignore[index]  # JSON
    option = "driver-opt=com.docker.network.endpoint.ifname=wan"
    attachment = f"name=opts,ip={subnet[77]},{option}"

    result = node.docker(
        "run", "--rm", "--network", attachment, "busybox", "ip", "addr", "show", "wan"
    )

    assert f"inet {subnet[77]}/" in result.stdout


def test_inhibit_ipv4_leaves_the_gateway_address_to_another_host(node: Node) -> None:
    """The gateway may be a router on the bridge, for example."""
    bridge = f"s{secrets.token_hex(3)}"
    create_network(node, "opts", "-o", f"{BRIDGE}inhibit_ipv4=true", "-o", f"{BRIDGE}name={bridge}")
    node.docker("run", "-d", "--name", "one1", "--network", "opts", *SLEEP)

    assert "inet " not in run("ip", "addr", "show", bridge).stdout
    assert "default via" in exec_output(node, "one1", "ip", "route")


def test_network_may_have_any_name(node: Node) -> None:
    """Whitespace, slashes, colons and non-ASCII letters are all treated as plain text."""
    name = "gäste/netz: a b\tc"
    network = create_network(node, name)
    node.docker("run", "-d", "--name", "one1", *SLEEP)
    node.docker("network", "connect", name, "one1")
    output = exec_output(node, "one1", "nslookup", "one1")
    node.docker("network", "disconnect", name, "one1")
    node.docker("network", "rm", name)

    assert name == network["Name"]
    assert "Address" in output
    assert name not in node.docker("network", "ls", "--format", "{{.Name}}").stdout


def test_config_from_uses_a_config_only_network(node: Node) -> None:
    """Nodes with different interfaces use this. A config-only network takes no containers."""
    options = ["--subnet", "10.218.4.0/24", "--label", "x=1", "-o", f"{BRIDGE}enable_icc=false"]
    template = create_network(node, "conf1", "--config-only", *options)
    derived = create_network(node, "made1", "--config-from", "conf1", "--internal")
    refused = node.docker("run", "--rm", "--network", "conf1", *SLEEP, check=False).stderr
    in_use = node.docker("network", "rm", "conf1", check=False).stderr
    conflicting = node.docker(
        "network", "create", "--config-from", "conf1", "--ipv6", "n", check=False
    )
    absent = node.docker("network", "create", "--config-from", "gone1", "n", check=False).stderr
    node.docker("network", "rm", "made1")
    node.docker("network", "rm", "conf1")

    assert (template["ConfigOnly"], template["Driver"]) == (True, "null")
    assert (derived["ConfigFrom"], derived["Labels"]) == ({"Network": "conf1"}, {"x": "1"})
    assert "10.218.4.0/24" in str(derived["IPAM"])
    assert derived["Options"] == {f"{BRIDGE}enable_icc": "false"}
    assert "cannot create endpoint on configuration-only network" in refused
    assert 'configuration network "conf1" is in use' in in_use
    assert "user-specified configurations are not supported" in conflicting.stderr
    assert 'configuration network "gone1" does not exist' in absent


def test_inspect_reports_ipam_usage(node: Node) -> None:
    """Older API versions omit it, and the `scope` parameter is respected."""
    create_network(node, "full1", "--subnet", "10.218.5.0/29")
    counts = {"IPsInUse": 3, "DynamicIPsAvailable": 5}

    client = node.api().api

    def get_json(path: str) -> dict[str, object]:
        body: dict[str, object] = client.get(f"{client.base_url}/{path}").json()
        return body

    assert get_json("networks/full1")["Status"] == {"IPAM": {"Subnets": {"10.218.5.0/29": counts}}}
    assert "Status" not in get_json("v1.51/networks/full1")
    assert get_json("networks/full1?scope=swarm")["message"] == "network full1 not found"


def test_ipam_respects_ip_range_gateway_and_aux_addresses(node: Node) -> None:
    subnet = ["--subnet", "10.218.2.0/24", "--ip-range", "10.218.2.64/30"]
    other = ["--gateway", "10.218.2.9", "--aux-address", "router=10.218.2.65"]
    create_network(node, "pool1", *subnet, *other)
    for name in ("one1", "two1"):
        node.docker("run", "-d", "--name", name, "--network", "pool1", *SLEEP)

    assert {address_of(node, "one1"), address_of(node, "two1")} <= {
        "10.218.2.64", "10.218.2.66", "10.218.2.67"
    }  # fmt: skip
    assert "via 10.218.2.9" in exec_output(node, "one1", "ip", "route")


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (["--subnet", "10.218.3.1/24"], "it should be 10.218.3.0/24"),
        (["--subnet", "10.218.3.0/33"], "invalid CIDR block notation"),
        (["--subnet", "fd00:218:3::/64"], "IPv6 has not been enabled"),
        (["-d", "nope"], 'plugin "nope" not found'),
        (["-d", "macvlan", "-o", "parent=nosuchif0"], "parent interface nosuchif0 was not found"),
        (["-d", "macvlan", "-o", "macvlan_mode=x"], "requested macvlan mode 'x' is not valid"),
        (["-o", f"{BRIDGE}name=bad/name"], "invalid bridge name"),
    ],
)
def test_invalid_network_options_are_refused(node: Node, flags: list[str], message: str) -> None:
    """The error states the reason, and no network is created."""
    links = run("ip", "-o", "link").stdout.count("br-")

    result = node.docker("network", "create", *flags, "bad", check=False)

    assert message in result.stderr
    assert node.docker("network", "ls", "-q", "-f", "name=bad").stdout == ""
    assert abs(run("ip", "-o", "link").stdout.count("br-") - links) < 9


def test_prune_keeps_networks_of_stopped_containers(node: Node) -> None:
    """It also keeps networks that the filter does not match."""
    for name, label in (("used1", "x=1"), ("free1", "x=1"), ("other1", "x=2")):
        create_network(node, name, "--label", label)
    node.docker("create", "--name", "one1", "--network", "used1", *SLEEP)

    pruned = node.docker("network", "prune", "-f", "--filter", "label=x=1").stdout

    assert pruned.split()[2:] == ["free1"]
    names = node.docker("network", "ls", "--format", "{{.Name}}", "-f", "label=x").stdout.split()
    assert sorted(names) == ["other1", "used1"]


def test_network_ls_filters(node: Node) -> None:
    network = create_network(node, "mine1", "--label", "tier=front")

    def names(*filters: str) -> set[str]:
        flags = [flag for condition in filters for flag in ("-f", condition)]
        return set(node.docker("network", "ls", "--format", "{{.Name}}", *flags).stdout.split())

    assert names("type=custom") == {"mine1"}
    assert names("driver=null") == {"none"}
    assert names("label=tier=front", "name=min") == {"mine1"}
    assert names(f"id={str(network['Id'])[:12]}") == {"mine1"}
    assert names("dangling=true") == {"mine1"}
    assert {"bridge", "host", "none"} <= names("scope=local")
    assert names("scope=swarm") == set()


def test_docker_py_creates_connects_and_removes_networks(node: Node) -> None:
    client = node.api()
    try:
        network = client.networks.create("py1", driver="bridge", labels={"a": "b"})
        container = client.containers.run("busybox", ["sleep", "1000"], detach=True)
        network.connect(container, aliases=["friend"])
        network.reload()
        assert [member.id for member in network.containers] == [container.id]
        network.disconnect(container)
        network.reload()
        assert network.containers == []
        container.remove(force=True)
        network.remove()
    finally:
        client.close()
