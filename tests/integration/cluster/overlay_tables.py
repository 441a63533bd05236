"""Compare an overlay network's neighbour and FDB tables with the containers that really run."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.lan import run
from tests.support.waiting import wait_until


def wait_for_correct_tables(hosts: Cluster, network_id: str, timeout_s: float = 30) -> None:
    """Wait until every host has exactly one entry for each container address on other hosts."""
    try:
        wait_until(
            lambda: not find_mismatches(hosts, network_id), "the tables to be right", timeout_s
        )
    except AssertionError as error:
        raise AssertionError(find_mismatches(hosts, network_id)) from error


def find_mismatches(hosts: Cluster, network_id: str) -> dict[str, object]:
    """Return the actual and expected entries of each host on which they differ."""
    host_numbers = container_hosts(hosts, network_id)
    mismatches: dict[str, object] = {}
    for host in hosts:
        others = {
            address: hosts[number].address
            for address, number in host_numbers.items()
            if number != host.number
        }
        expected = others if host.number in host_numbers.values() else None
        actual = kernel_entries(host, network_id)
        if actual != expected:
            mismatches[host.hostname] = {"actual": actual, "expected": expected}
    return mismatches


def container_hosts(hosts: Cluster, network_id: str) -> dict[str, int]:
    """Map the address of each running container on a network to the number of its host."""
    host_numbers: dict[str, int] = {}
    for host in hosts:
        ids = host.docker("ps", "-q", "--no-trunc").stdout.split()
        containers = json.loads(host.docker("inspect", *ids).stdout) if ids else []
        for endpoint in (
            endpoint for container in containers for endpoint in _endpoints(container)
        ):
            if endpoint["NetworkID"] == network_id:
                addresses = endpoint["IPAddress"], endpoint["GlobalIPv6Address"]
                host_numbers |= dict.fromkeys((ip for ip in addresses if ip), host.number)
    return host_numbers


def kernel_entries(host: Host, network_id: str) -> dict[str, str] | None:
    """Map each overlay address to the node that the kernel sends to; None without the network."""
    netns = host.root / "exec" / "overlay" / network_id
    if not netns.exists():
        return None
    nodes = {row["mac"]: row["dst"] for row in _run_json(netns, "bridge", "fdb") if "dst" in row}
    neighbours = {row["dst"]: row["lladdr"] for row in _run_json(netns, "ip", "neigh")}
    entries = {address: nodes.get(mac, "nowhere") for address, mac in neighbours.items()}
    strays = nodes.keys() - neighbours.values()
    return entries | {f"no address for {mac}": nodes[mac] for mac in strays}


def _endpoints(container: dict[str, Any]) -> list[dict[str, Any]]:
    return list(container["NetworkSettings"]["Networks"].values())


def _run_json(netns: Path, command: str, *args: str) -> list[dict[str, Any]]:
    rows: list[dict[str, Any]] = json.loads(run("nsenter", f"--net={netns}", command, "-j", *args))
    return rows
