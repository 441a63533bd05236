"""Minimal data paths of plain VXLAN and NAT, as baselines for the overlay network."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.integration.cluster.host import Host
from tests.integration.cluster.lan import run

BARE_PORT = 4790
_MTU = 1450
_TUNNEL_VNI, _FORWARD_VNI = "7700", "7701"
_FORWARDED_PORT = 8091
_NEAR, _FAR = "10.99.7.1", "10.99.7.2"
_NOTRACK_RULES = f"""
table inet bare {{
    chain arriving {{
        type filter hook prerouting priority -300; policy accept;
        udp dport {BARE_PORT} notrack
    }}
    chain leaving {{
        type filter hook output priority -300; policy accept;
        udp dport {BARE_PORT} notrack
    }}
}}
"""
_NAT_RULES = f"""
table ip bare-nat {{
    chain prerouting {{
        type nat hook prerouting priority -105; policy accept;
        tcp dport {_FORWARDED_PORT} dnat to {_FAR}:80
    }}
    chain postrouting {{
        type nat hook postrouting priority 90; policy accept;
        oifname "bare" masquerade
    }}
}}
"""
_TABLES = ("inet", "bare"), ("ip", "bare-nat")


@contextmanager
def bare_tunnel(
    first: Host, second: Host, ends: tuple[str, str] | None = None, mtu: int = _MTU
) -> Iterator[tuple[Path, Path, str]]:
    """Yield two namespaces joined by VXLAN, and the far address: the baseline for throughput.

    ends:  the hosts' addresses for the tunnel; by default, those of their links.
    """
    near, far = ends or (first.address, second.address)
    namespaces: list[Path] = []
    try:
        for host in (first, second):
            name = f"{_namespace_of(host).name}-bare"
            run("ip", "netns", "add", name)
            namespaces.append(Path("/run/netns", name))
        _add_endpoint(first, (near, far), namespaces[0], _NEAR, _TUNNEL_VNI, mtu)
        _add_endpoint(second, (far, near), namespaces[1], _FAR, _TUNNEL_VNI, mtu)
        yield namespaces[0], namespaces[1], _FAR
    finally:
        for namespace in namespaces:
            run("ip", "netns", "del", namespace.name)


@contextmanager
def bare_forwarding(entry: Host, host: Host, server: Path) -> Iterator[str]:
    """Yield a URL on `entry` that is forwarded to a server's namespace on `host`.

    This is the shortest possible path for a routing mesh: one NAT on the host, and a tunnel
    straight into the namespace, with no bridge, intermediate namespace or network isolation.
    """
    try:
        for node in (entry, host):
            _load_rules(node, _NOTRACK_RULES)
        _load_rules(entry, _NAT_RULES)
        _add_endpoint(
            entry, (entry.address, host.address), _namespace_of(entry), _NEAR, _FORWARD_VNI
        )
        _add_endpoint(host, (host.address, entry.address), server, _FAR, _FORWARD_VNI)
        yield f"http://{entry.address}:{_FORWARDED_PORT}/"
    finally:
        for namespace in (_namespace_of(entry), server):
            _run_in(namespace, "ip", "link", "del", "bare", check=False)
        for node in (entry, host):
            for table in _TABLES:
                _run_in(_namespace_of(node), "nft", "delete", "table", *table, check=False)


def _add_endpoint(
    host: Host, ends: tuple[str, str], namespace: Path, address: str, vni: str, mtu: int = _MTU
) -> None:
    """Create a tunnel endpoint in `namespace`, from the host's address to its peer's."""
    host.run("ip", "link", "add", "bare", "type", "vxlan", "id", vni,
             "local", ends[0], "remote", ends[1], "dstport", str(BARE_PORT))  # fmt: skip
    if namespace != _namespace_of(host):
        host.run("ip", "link", "set", "bare", "netns", str(namespace))
    _run_in(namespace, "ip", "addr", "add", f"{address}/24", "dev", "bare")
    _run_in(namespace, "ip", "link", "set", "bare", "mtu", str(mtu), "up")


def _load_rules(host: Host, tables: str) -> None:
    args = ["nsenter", f"--net={_namespace_of(host)}", "nft", "-f", "-"]
    subprocess.run(args, input=tables, text=True, check=True, capture_output=True)


def _namespace_of(host: Host) -> Path:
    return Path("/run/netns", host.network.namespace(host.number))


def _run_in(namespace: Path, *args: str, check: bool = True) -> None:
    run("nsenter", f"--net={namespace}", *args, check=check)
