"""Read the host's state for a report. All functions block."""

from __future__ import annotations

import json
import socket
import struct
from collections.abc import Iterable
from contextlib import closing, suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Final

from agent.health.disks import read_space
from engine.networks.adapters import netlink
from engine.networks.adapters.netlink_attributes import parse_attributes
from engine.networks.adapters.netlink_socket import NetlinkSocket
from engine.networks.adapters.nft_context import FirewallFailed, NftContext
from engine.wireguard.tools import run_wg
from skep.api.types.monitoring.diagnostics import CertificateReport, DiskReport
from skep.pki.certificates import load_certificate

_KERNEL_FILES: Final = (
    *("version", "uptime", "loadavg", "meminfo", "pressure/cpu", "pressure/memory", "pressure/io"),
    *("sys/fs/file-nr", "sys/net/ipv4/ip_forward", "sys/net/ipv4/conf/all/rp_filter"),
    *("sys/net/netfilter/nf_conntrack_count", "sys/net/netfilter/nf_conntrack_max"),
)
# `wg show` prints the private key unless it is asked for a single field.
_WIREGUARD_FIELDS: Final = (
    *("public-key", "listen-port", "endpoints"),
    *("latest-handshakes", "transfer", "allowed-ips"),
)
# The numbers of linux/rtnetlink.h.
_RTA_DST, _RTA_OIF, _RTA_GATEWAY, _RTA_PRIORITY, _RTA_PREFSRC, _RTA_TABLE = 1, 4, 5, 6, 7, 15
_MAIN_TABLE, _LOCAL_TABLE = 254, 255
_ROUTE_TYPES: Final = {1: "", 6: "blackhole ", 7: "unreachable ", 8: "prohibit ", 9: "throw "}


def read_kernel_files() -> dict[str, list[str]]:
    """Return the lines of those files of `_KERNEL_FILES` that this kernel has."""
    contents = {}
    for name in _KERNEL_FILES:
        with suppress(OSError):
            contents[f"/proc/{name}"] = Path("/proc", name).read_text().splitlines()
    return contents


def read_disks(directories: Iterable[Path]) -> list[DiskReport]:
    """Return the space of each directory's file system. Errors: OSError."""
    return [
        DiskReport(
            Path=str(directory),
            TotalBytes=space.total_bytes,
            FreeBytes=space.free_bytes,
            TotalInodes=space.total_inodes,
            FreeInodes=space.free_inodes,
        )
        for directory in directories
        for space in [read_space(directory)]
    ]


def read_certificate(data_root: Path) -> CertificateReport | None:
    """Return the validity of the node's certificate, if it has one. Errors: OSError, SkepError."""
    try:
        leaf = load_certificate((data_root / "swarm/certificates/node.crt").read_bytes())
    except FileNotFoundError:
        return None
    return CertificateReport(
        leaf.not_valid_before_utc.timestamp(), leaf.not_valid_after_utc.timestamp()
    )


def list_interfaces() -> list[str]:
    """Return a line for each interface, with its addresses. Errors: OSError."""
    with closing(NetlinkSocket()) as connection:
        links, addresses = netlink.list_links(connection), netlink.list_addresses(connection)
    names = {link.index: link.name for link in links}
    cidrs: dict[int, str] = {}
    for index, cidr in addresses:
        cidrs[index] = f"{cidrs.get(index, '')} {cidr}"
    return [
        f"{link.name} {link.kind or 'device'} {'up' if link.is_up else 'down'} mtu {link.mtu}"
        + (f" master {names.get(link.master)}" if link.master else "")
        + cidrs.get(link.index, "")
        for link in sorted(links, key=lambda link: bool(link.master))  # a cut drops containers'
    ]


def list_routes() -> list[str]:
    """Return the routes of all tables but the local one, as `ip route` does. Errors: OSError."""
    with closing(NetlinkSocket()) as connection:
        names = {link.index: link.name for link in netlink.list_links(connection)}
        payloads = list(connection.dump(netlink.GET_ROUTE, bytes(netlink.RTMSG.size)))
    lines = []
    for payload in payloads:
        family, prefix, _, _, table, _, _, kind, _ = netlink.RTMSG.unpack_from(payload)
        is_ip = family in (socket.AF_INET, socket.AF_INET6)
        if not is_ip or table == _LOCAL_TABLE or kind not in _ROUTE_TYPES:
            continue
        attributes = dict(parse_attributes(payload[netlink.RTMSG.size :]))
        line = _ROUTE_TYPES[kind]
        line += f"{ip_address(attributes[_RTA_DST])}/{prefix}" if prefix else "default"
        for word, key in (("via", _RTA_GATEWAY), ("src", _RTA_PREFSRC)):
            line += f" {word} {ip_address(attributes[key])}" if key in attributes else ""
        for word, key in (("dev", _RTA_OIF), ("metric", _RTA_PRIORITY), ("table", _RTA_TABLE)):
            number = struct.unpack("=I", attributes[key])[0] if key in attributes else 0
            if number and (key, number) != (_RTA_TABLE, _MAIN_TABLE):
                line += f" {word} {names.get(number, number) if key == _RTA_OIF else number}"
        lines.append(line)
    return lines


def list_nftables(firewall_table: str) -> list[str]:
    """Return Skep's tables, and of the others only the base chains. Errors: FirewallFailed."""
    lines = []
    own_tables: dict[str, None] = {}
    with closing(NftContext()) as context:
        for entry in json.loads(context.run("list chains", as_json=True))["nftables"]:
            if (chain := entry.get("chain")) is None:
                continue
            table = f"{chain['family']} {chain['table']}"
            suffix = chain["table"].removeprefix(f"{firewall_table}-")
            if chain["table"] == firewall_table or (suffix != chain["table"] and _is_name(suffix)):
                own_tables[table] = None
            elif "hook" in chain:
                lines.append(
                    f"# chain {table} {chain['name']}: hook {chain['hook']} "
                    f"priority {chain.get('prio')} policy {chain.get('policy')}"
                )
        for table in own_tables:
            with suppress(FirewallFailed):  # it may have been deleted meanwhile
                lines += context.run(f"list table {table}").splitlines()
    return lines


def list_wireguard(interface: str) -> list[str]:
    """Return the public state of an interface; nothing if there is none. Errors: SkepError."""
    try:
        socket.if_nametoindex(interface)
    except OSError:
        return []
    lines = []
    for field in _WIREGUARD_FIELDS:
        lines += [f"# {field}", *run_wg("show", interface, field).splitlines()]
    return lines


def _is_name(text: str) -> bool:
    return text.replace("-", "").isalnum()
