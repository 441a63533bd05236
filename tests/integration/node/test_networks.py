"""Network sandboxes on the real kernel: reachability, isolation and cleanup."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from typing import Any

import pytest

from engine.networks.close_sandbox import close_sandbox
from engine.networks.core.firewall import PortMapping
from engine.networks.create import create
from engine.networks.open_sandbox import open_sandbox
from engine.networks.publish import PublishingFailed
from skep.api.errors import SkepError
from skep.api.types.networks import NetworkCreateRequest, PortBinding
from tests.integration.node.network_harness import NetworkHarness, create_harness, request, run
from tests.integration.node.overlay_harness import in_namespace
from tests.support import xdist_worker
from tests.support.waiting import TIMEOUT_SCALE, wait_until

_PORT = xdist_worker.PORT
_SERVER = """
import selectors, socket
wait = selectors.DefaultSelector()
for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
    server = socket.socket(socket.AF_INET6, kind)
    server.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
    server.bind(("::", 80))
    if kind == socket.SOCK_STREAM:
        server.listen()
    wait.register(server, selectors.EVENT_READ)
print(flush=True)
while True:
    for key, _ in wait.select():
        if key.fileobj.type == socket.SOCK_STREAM:
            client = key.fileobj.accept()[0]
            client.sendall(b"hello")
            client.close()
        else:
            key.fileobj.sendto(b"hello", key.fileobj.recvfrom(100)[1])
"""


@pytest.fixture
async def harness() -> AsyncIterator[NetworkHarness]:
    """Yield a networking harness."""
    networking = await create_harness()
    try:
        yield networking
    finally:
        await networking.destroy()


@contextlib.contextmanager
def serve_hello(namespace: str) -> Iterator[None]:
    """Run a server on TCP and UDP port 80 inside a namespace."""
    enter = ["nsenter", f"--net={namespace}"]
    server = subprocess.Popen([*enter, sys.executable, "-c", _SERVER], stdout=subprocess.PIPE)
    assert server.stdout is not None
    try:
        server.stdout.readline()
        yield
    finally:
        server.kill()
        server.wait()
        server.stdout.close()


async def read_greeting(address: str, port: str, *, namespace: str = "") -> str:
    """Return a server's greeting, or "" if it is unreachable within a second."""
    nsenter = ["nsenter", f"--net={namespace}"] if namespace else []
    result = await asyncio.to_thread(run, *nsenter, "busybox", "nc", "-w", "1", address, port)
    return result.stdout.strip()


async def is_reachable(address: str, port: str, *, namespace: str = "") -> bool:
    """Return whether the server greets us, with retries for slow machines."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(20 * TIMEOUT_SCALE):
            while await read_greeting(address, port, namespace=namespace) != "hello":
                pass
            return True
    return False


def bindings(host_ip: str = "", key: str = "80/tcp") -> dict[str, list[PortBinding] | None]:
    """Publish port 80."""
    return {key: [PortBinding(host_ip, _PORT)]}


@pytest.mark.parametrize("host_ip", ["", "::1"])
async def test_published_port_is_reachable_over_ipv6_for_an_ipv4_only_container(
    harness: NetworkHarness, host_ip: str
) -> None:
    """Clients resolve `localhost` to ::1. The port also survives a daemon restart."""
    sandbox = await open_sandbox(harness.env, request("a1", bindings(host_ip)))

    with serve_hello(sandbox.netns_path):
        before = await is_reachable("::1", _PORT)
        await harness.restart(["a1"])
        after = await is_reachable("::1", _PORT)
    await close_sandbox(harness.env, "a1")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("::1", int(_PORT)))

    assert (before, after) == (True, True)
    assert PortBinding(host_ip or "::", _PORT) in (sandbox.ports["80/tcp"] or [])


async def test_ipv6_loopback_reaches_a_dual_stack_container(harness: NetworkHarness) -> None:
    """NAT cannot translate traffic from ::1, so the userland proxy forwards it here too."""
    spec = NetworkCreateRequest(Name="dual", EnableIPv6=True)
    await create(harness.env, spec)
    sandbox = await open_sandbox(harness.env, request("a1", bindings(), dual=""))

    with serve_hello(sandbox.netns_path):
        assert await is_reachable("::1", _PORT)


async def test_port_that_cannot_be_published_is_refused(harness: NetworkHarness) -> None:
    """The userland proxy does not forward SCTP, and the container has no IPv6 address."""
    with pytest.raises(PublishingFailed, match="the container has no IPv6 address"):
        await open_sandbox(harness.env, request("a1", bindings("::1", "80/sctp")))

    assert harness.leftovers() == {"ports": [], "namespaces": [], "published": []}


@pytest.mark.parametrize("address", ["127.0.0.1", "gateway"])
async def test_published_port_is_reachable_on_all_host_addresses(
    harness: NetworkHarness, address: str
) -> None:
    """Loopback works through route_localnet and the masquerading of 127/8."""
    sandbox = await open_sandbox(harness.env, request("a1", bindings()))
    target = sandbox.endpoints["bridge"].Gateway if address == "gateway" else address

    with serve_hello(sandbox.netns_path):
        assert await is_reachable(target, _PORT)


async def test_hairpin_nat_reaches_published_ports(
    harness: NetworkHarness,
) -> None:
    """Traffic goes out to the host's address and back over the same bridge."""
    server = await open_sandbox(harness.env, request("a1", bindings()))
    client = await open_sandbox(harness.env, request("a2"))
    gateway = server.endpoints["bridge"].Gateway

    with serve_hello(server.netns_path):
        assert await is_reachable(gateway, _PORT, namespace=client.netns_path)
        assert await is_reachable(gateway, _PORT, namespace=server.netns_path)


async def test_published_port_is_reached_between_isolated_containers(
    harness: NetworkHarness,
) -> None:
    """The same holds even if an earlier release isolated the bridge ports. ICC stays off."""
    options = {"com.docker.network.bridge.enable_icc": "false"}
    await create(harness.env, NetworkCreateRequest(Name="apart", Options=options))
    server = await open_sandbox(harness.env, request("a1", bindings(), apart=""))
    client = await open_sandbox(harness.env, request("a2", apart=""))
    endpoint = server.endpoints["apart"]
    for sandbox in harness.env.store.all_sandboxes():
        link = ("ip", "link", "set", sandbox.endpoints[0].link)
        run(*link, "group", "default", "type", "bridge_slave", "isolated", "on").check_returncode()

    await harness.restart(["a1", "a2"])

    with serve_hello(server.netns_path):
        assert await is_reachable(endpoint.Gateway, _PORT, namespace=client.netns_path)
        assert await read_greeting(endpoint.IPAddress, "80", namespace=client.netns_path) == ""
    nsenter = ("nsenter", f"--net={client.netns_path}")
    assert "lladdr" not in run(*nsenter, "ip", "neighbour", "show", endpoint.IPAddress).stdout


async def test_icc_table_is_restored_and_removed_with_the_last_container(
    harness: NetworkHarness,
) -> None:
    options = {"com.docker.network.bridge.enable_icc": "false"}
    await create(harness.env, NetworkCreateRequest(Name="apart", Options=options))
    await open_sandbox(harness.env, request("a1", apart=""))
    table = ("table", "bridge", f"{harness.settings.firewall_table}-icc")

    def exists() -> bool:
        return run("nft", "list", *table).returncode == 0

    keeper = await harness.start_keeper()
    try:
        run("nft", "delete", *table).check_returncode()
        await asyncio.to_thread(wait_until, exists, "the table to be back")
    finally:
        await keeper.close()
    await close_sandbox(harness.env, "a1")

    assert not exists()


async def test_port_is_published_between_a_flush_and_its_repair(harness: NetworkHarness) -> None:
    """The keeper is closed, so only the failed transaction can restore the table."""
    await (await harness.start_keeper()).close()
    run("nft", "delete", "table", "inet", harness.settings.firewall_table).check_returncode()

    sandbox = await open_sandbox(harness.env, request("a1", bindings()))

    with serve_hello(sandbox.netns_path):
        assert await is_reachable("127.0.0.1", _PORT)


async def test_port_published_on_loopback_is_not_reached_over_other_addresses(
    harness: NetworkHarness,
) -> None:
    """Other containers and hosts are untrusted (tests/SECURITY.md)."""
    sandbox = await open_sandbox(harness.env, request("a1", bindings("127.0.0.1")))
    other = await open_sandbox(harness.env, request("a2"))
    gateway = sandbox.endpoints["bridge"].Gateway

    with serve_hello(sandbox.netns_path):
        assert await is_reachable("127.0.0.1", _PORT)
        assert await read_greeting(gateway, _PORT, namespace=other.netns_path) == ""


async def test_allocated_port_is_refused_and_leaks_nothing(harness: NetworkHarness) -> None:
    """The message is Docker's."""
    await open_sandbox(harness.env, request("a1", bindings()))
    before = harness.leftovers()

    with pytest.raises(PublishingFailed, match=f"Bind for 0.0.0.0:{_PORT} failed: port is already"):
        await open_sandbox(harness.env, request("a2", bindings()))

    assert before == harness.leftovers()


async def test_port_bound_by_another_process_is_refused(harness: NetworkHarness) -> None:
    """A reservation is a bound socket, so the kernel detects the conflict."""
    with socket.create_server(("127.0.0.1", 0)) as foreign:
        port = str(foreign.getsockname()[1])
        ports: dict[str, list[PortBinding] | None] = {"80/tcp": [PortBinding("127.0.0.1", port)]}

        with pytest.raises(PublishingFailed, match="address already in use"):
            await open_sandbox(harness.env, request("a1", ports))

    assert harness.leftovers() == {"ports": [], "namespaces": [], "published": []}


async def test_close_leaks_nothing_and_frees_the_port_immediately(harness: NetworkHarness) -> None:
    """The next container can take the same port without waiting."""
    await open_sandbox(harness.env, request("a1", bindings()))
    closing = asyncio.create_task(close_sandbox(harness.env, "a1"))
    await asyncio.sleep(0)

    await open_sandbox(harness.env, request("a2", bindings()))
    await closing
    await close_sandbox(harness.env, "a2")
    await close_sandbox(harness.env, "a2")

    assert harness.leftovers() == {"ports": [], "namespaces": [], "published": []}


@pytest.mark.parametrize("part", ["links", "firewall", "records"])
async def test_failure_in_any_step_of_open_is_rolled_back(
    harness: NetworkHarness, part: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The steps run concurrently, so all are undone whichever one fails."""
    if part == "records":
        harness.records.is_failing = True
    elif part == "links":
        run("ip", "link", "del", harness.settings.bridge)
    else:
        await harness.env.firewall.publish(
            [PortMapping("tcp", "0.0.0.0", int(_PORT), "10.9.9.9", 1)]
        )

    with pytest.raises(SkepError):
        await open_sandbox(harness.env, request("a1", bindings()))

    assert harness.env.store.all_sandboxes() == []
    leftovers = harness.leftovers()
    assert (leftovers["ports"], leftovers["namespaces"]) == ([], [])


async def test_cancelled_open_leaks_nothing(
    harness: NetworkHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The client cancels while the namespace is being created."""
    started = asyncio.Event()
    open_namespace = harness.env.links.open_namespace

    async def signal_and_open(*arguments: Any) -> None:
        started.set()
        await open_namespace(*arguments)

    monkeypatch.setattr(harness.env.links, "open_namespace", signal_and_open)
    opening = asyncio.create_task(open_sandbox(harness.env, request("a1", bindings())))
    await started.wait()

    opening.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await opening
        await close_sandbox(harness.env, "a1")

    assert harness.leftovers() == {"ports": [], "namespaces": [], "published": []}


async def test_restart_keeps_running_containers_and_clears_the_others(
    harness: NetworkHarness,
) -> None:
    """After SIGKILL the port still works and is reserved, and the dead sandbox is removed."""
    sandbox = await open_sandbox(harness.env, request("a1", bindings()))
    await open_sandbox(harness.env, request("a2"))

    await harness.restart(["a1"])

    assert [record.container_id for record in harness.env.store.all_sandboxes()] == ["a1"]
    assert harness.leftovers()["namespaces"] == ["a1"]
    with serve_hello(sandbox.netns_path):
        assert await is_reachable("127.0.0.1", _PORT)
    with pytest.raises(PublishingFailed):
        await open_sandbox(harness.env, request("a3", bindings()))
    fresh = await open_sandbox(harness.env, request("a4"))
    assert fresh.endpoints["bridge"].IPAddress != sandbox.endpoints["bridge"].IPAddress


async def test_restart_recreates_a_deleted_bridge_and_table(harness: NetworkHarness) -> None:
    sandbox = await open_sandbox(harness.env, request("a1", bindings()))
    run("ip", "link", "del", harness.settings.bridge)
    run("nft", "delete", "table", "inet", harness.settings.firewall_table)

    await harness.restart(["a1"])

    with serve_hello(sandbox.netns_path):
        assert await is_reachable("127.0.0.1", _PORT)


async def test_sandbox_has_no_ipv6_on_an_ipv4_only_network(
    harness: NetworkHarness,
) -> None:
    """CVE-2024-32473, CVE-2020-13401: no autoconfiguration, and no router advertisements."""
    sandbox = await open_sandbox(harness.env, request("a1"))

    result = run("nsenter", f"--net={sandbox.netns_path}", "ip", "-6", "addr", "show", "eth0")

    assert "inet6" not in result.stdout


async def test_container_cannot_reach_the_host_loopback(harness: NetworkHarness) -> None:
    """CVE-2020-8558: route_localnet on the bridge does not open the host's 127/8."""
    sandbox = await open_sandbox(harness.env, request("a1"))
    gateway = sandbox.endpoints["bridge"].Gateway
    nsenter = ["nsenter", f"--net={sandbox.netns_path}"]
    run(*nsenter, "ip", "addr", "del", "127.0.0.1/8", "dev", "lo")
    run(*nsenter, "sysctl", "-w", "net.ipv4.conf.eth0.route_localnet=1")
    run(*nsenter, "ip", "route", "add", "127.0.0.0/8", "via", gateway, "dev", "eth0")

    with socket.create_server(("127.0.0.1", 0)) as secret:
        port = str(secret.getsockname()[1])
        response = run(*nsenter, "busybox", "nc", "-w", "1", "127.0.0.1", port)

    assert response.returncode != 0


@pytest.mark.parametrize("address", ["127.0.0.1", "::1"])
async def test_udp_port_is_published(harness: NetworkHarness, address: str) -> None:
    """One nftables map serves all protocols, and the userland proxy serves IPv6."""
    sandbox = await open_sandbox(harness.env, request("a1", bindings(key="80/udp")))
    family = socket.AF_INET6 if ":" in address else socket.AF_INET

    def exchange() -> bytes:
        with socket.socket(family, socket.SOCK_DGRAM) as client:
            client.settimeout(0.2)
            for _ in range(20):
                client.sendto(b"?", (address, int(_PORT)))
                with contextlib.suppress(TimeoutError, ConnectionError):
                    return client.recv(100)
        return b""

    with serve_hello(sandbox.netns_path):
        assert await asyncio.to_thread(exchange) == b"hello"


async def test_steady_udp_client_reaches_each_container_that_publishes_its_port(
    harness: NetworkHarness, outside: str
) -> None:
    """A datagram to the closed port leaves a conntrack entry, which later ones would follow."""
    client = in_namespace(outside, lambda: socket.socket(type=socket.SOCK_DGRAM))
    with client:
        client.settimeout(3 * TIMEOUT_SCALE)
        client.connect(("10.213.77.1", int(_PORT)))
        for container_id in ("a1", "a2"):
            client.send(b"closed")
            with pytest.raises(ConnectionRefusedError):
                client.recv(100)

            sandbox = await open_sandbox(harness.env, request(container_id, bindings(key="80/udp")))
            with serve_hello(sandbox.netns_path):
                client.send(b"published")
                assert client.recv(100) == b"hello"
            await close_sandbox(harness.env, container_id)


@pytest.fixture
def outside(harness: NetworkHarness) -> Iterator[str]:
    """Yield a namespace on the host's LAN, at 10.213.77.2; the host is 10.213.77.1."""
    name = f"{harness.settings.bridge}-out"
    for command in (
        f"netns add {name}",
        f"link add {name} type veth peer name eth0 netns {name}",
        f"addr add 10.213.77.1/24 dev {name}",
        f"link set {name} up",
        f"-n {name} addr add 10.213.77.2/24 dev eth0",
        f"-n {name} link set eth0 up",
        f"-n {name} link set lo up",
        f"-n {name} route add default via 10.213.77.1",
    ):
        result = run("ip", *command.split())
        assert result.returncode == 0, result.stderr
    try:
        yield f"/run/netns/{name}"
    finally:
        run("ip", "netns", "del", name)
        run("ip", "link", "del", name)


async def test_lan_neighbour_reaches_only_published_ports(
    harness: NetworkHarness, outside: str
) -> None:
    """As in Docker 28, the container's own address is blocked even if a route exists."""
    sandbox = await open_sandbox(harness.env, request("a1", bindings()))
    address = sandbox.endpoints["bridge"].IPAddress

    with serve_hello(sandbox.netns_path):
        assert await is_reachable("10.213.77.1", _PORT, namespace=outside)
        assert await read_greeting(address, "80", namespace=outside) == ""


async def test_lan_neighbour_cannot_reach_ports_published_on_loopback(
    harness: NetworkHarness, outside: str
) -> None:
    """Packets to 127/8 from the wire are never translated."""
    sandbox = await open_sandbox(harness.env, request("a1", bindings("127.0.0.1")))
    nsenter = ["nsenter", f"--net={outside}"]
    run(*nsenter, "ip", "addr", "del", "127.0.0.1/8", "dev", "lo")
    run(*nsenter, "sysctl", "-w", "net.ipv4.conf.eth0.route_localnet=1")
    run(*nsenter, "ip", "route", "add", "127.0.0.0/8", "via", "10.213.77.1", "dev", "eth0")

    with serve_hello(sandbox.netns_path):
        assert await is_reachable("127.0.0.1", _PORT)
        assert await read_greeting("127.0.0.1", _PORT, namespace=outside) == ""
        assert await read_greeting("10.213.77.1", _PORT, namespace=outside) == ""


async def test_outbound_traffic_is_masqueraded(harness: NetworkHarness, outside: str) -> None:
    """The neighbour has no route to the container."""
    sandbox = await open_sandbox(harness.env, request("a1"))
    run("ip", "-n", f"{harness.settings.bridge}-out", "route", "del", "default")

    with serve_hello(outside):
        assert await is_reachable("10.213.77.2", "80", namespace=sandbox.netns_path)
