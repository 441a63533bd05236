"""Plain WireGuard between hosts at two providers, set up by hand, as a baseline for Skep's."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from tests.integration.cluster.host import Host
from tests.integration.cluster.internet import MTU

PLAIN_PORT = 51821
PLAIN_MTU = MTU - 80  # as wg-quick chooses it
_PREFIX = "10.99.8."


def get_plain_address(host: Host) -> str:
    """Return a host's address inside plain WireGuard."""
    return f"{_PREFIX}{1 + host.number}"


@contextmanager
def plain_wireguard(hub: Host, spokes: Sequence[Host]) -> Iterator[None]:
    """Connect each spoke to the hub, which decrypts and routes the packets between them."""
    hosts = [hub, *spokes]
    device = f"plain{hub.network.name}"
    # The sockets of all wireguard-go processes are in one folder, so each name must be unique.
    names = {host.number: f"{device}{host.number}" for host in hosts}
    try:
        keys = {host.number: _add_device(host, names[host.number]) for host in hosts}
        for spoke in spokes:
            hub.run(
                "wg", "set", names[hub.number], "peer", keys[spoke.number],
                "allowed-ips", get_plain_address(spoke),
            )  # fmt: skip
            spoke.run(
                "wg", "set", names[spoke.number], "peer", keys[hub.number],
                "allowed-ips", f"{_PREFIX}0/24", "endpoint", f"{hub.address}:{PLAIN_PORT}",
                "persistent-keepalive", "25",
            )  # fmt: skip
        hub.run("nft", f"add rule inet firewall forward iifname {names[hub.number]} accept")
        yield
    finally:
        for host in hosts:
            host.run("ip", "link", "del", names[host.number], check=False)


def _add_device(host: Host, name: str) -> str:
    """Create an interface, with the kernel's module if there is one; return its public key."""
    script = f"""
        ip link add {name} type wireguard || wireguard-go {name} >/dev/null 2>&1
        ip address add {get_plain_address(host)}/24 dev {name}
        ip link set {name} mtu {PLAIN_MTU} up
        wg genkey | wg set {name} listen-port {PLAIN_PORT} private-key /dev/stdin
    """
    enter = ["nsenter", f"--net=/run/netns/{host.network.namespace(host.number)}"]
    subprocess.run([*enter, "sh", "-ec", script], check=True, stderr=subprocess.DEVNULL)
    return host.run("wg", "show", name, "public-key").strip()
