"""Decide whether machines can become nodes, before anything is changed."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from skep.api.types.nodes import NodeRole
from skep.client.machines.core.destination import format_removal_command
from skep.client.machines.core.facts import Facts, has_kernel_wireguard
from skep.client.machines.core.package import SYSTEMS
from skep.client.machines.setup.core.hosts import GATEWAY_PORTS, PEER_PORT, Cluster, Host

ARCHITECTURES: Final = ("amd64", "arm64")
_KERNEL_MODULES: Final = ("overlay", "veth", "bridge", "nf_tables", "vxlan")
_MIN_FREE_BYTES: Final = 1 << 30
_MAX_CLOCK_SKEW_S: Final = 60
_PACKAGED_PROGRAM: Final = "/usr/bin/skep"
_CLOCK_ADVICE: Final = "correct the wrong clock, for example with `timedatectl set-ntp true`"


def find_problems(cluster: Cluster, hosts: Sequence[Host]) -> list[str]:
    """Return every reason why one of the machines cannot join or create the cluster."""
    problems: list[str] = []
    for index, host in enumerate(hosts):
        reasons = list(_check_name(cluster, host, hosts[:index]))
        if cluster.find_node(host) is None:
            reasons += _check_system(cluster, host.facts)
            reasons += _check_installation(cluster, host)
            reasons += _check_clock(cluster, host.facts) if cluster.managers else ()
        problems += (f"{host.name}: {reason}" for reason in reasons)
    return problems


def find_warnings(cluster: Cluster, host: Host) -> Iterator[str]:
    """Yield the faults of a machine that do not keep it from becoming a node."""
    if host.is_in_swarm:
        return
    if busy := [str(port.number) for port in GATEWAY_PORTS if port in host.facts.ports_in_use]:
        yield (
            f"{host.name}: another program listens on port {' and '.join(busy)}; stop it before "
            "you deploy a service with a host name"
        )
    # Either clock may be the wrong one, so this is no error.
    if not cluster.managers and abs(offset_s := host.facts.clock_offset_s) > _MAX_CLOCK_SKEW_S:
        yield f"{host.name}: its clock is {_format_skew(offset_s)} this computer's; {_CLOCK_ADVICE}"


def _check_system(cluster: Cluster, facts: Facts) -> Iterator[str]:
    if facts.system not in SYSTEMS or "apt-get" not in facts.programs:
        yield (
            f"it runs {facts.system_name}, but there are packages only for Debian 12 and 13 and "
            "Ubuntu 24.04. Install Skep by hand, and use `docker swarm init` or `docker swarm join`"
        )
    elif facts.architecture not in ARCHITECTURES:
        yield f"there is no package for {facts.architecture}, only for amd64 and arm64"
    if not facts.has_systemd:
        yield "it was not booted with systemd, which Skep's service needs"
    modules = facts.kernel_modules
    if missing := [name for name in _KERNEL_MODULES if modules is not None and name not in modules]:
        yield f"its kernel lacks {', '.join(missing)}: boot the distribution's standard kernel"
    if cluster.has_wireguard and not (has_kernel_wireguard(facts) or facts.has_tun):
        yield "it has neither the kernel module wireguard nor /dev/net/tun: provide one of them"
    if not facts.skep_version and facts.free_bytes < _MIN_FREE_BYTES:
        yield f"/var/lib has {facts.free_bytes >> 20} MiB free, and Skep needs 1 GiB: make room"


def _check_installation(cluster: Cluster, host: Host) -> Iterator[str]:
    facts = host.facts
    if (program := facts.programs.get("skep", _PACKAGED_PROGRAM)) != _PACKAGED_PROGRAM:
        yield f"it has a Skep that is not from the package, {program}: remove that first"
    if host.is_in_swarm and not host.is_clone:
        if not cluster.has_stale_membership(host):
            yield (
                "it is already a node of another swarm, or was removed from this one. To end that "
                f"and stop its tasks, run `{format_removal_command(host.name)}` on this computer, "
                "with the context of the cluster that it was in"
            )
        return
    if facts.has_swarm_state and not facts.is_daemon_running:
        yield (
            "/var/lib/skep/swarm has the state of a swarm, but no daemon runs: start it with "
            "`systemctl start skep`, or move that directory away if the swarm is gone"
        )
    if facts.skep_version not in ("", cluster.version):
        yield (
            f"it has Skep {facts.skep_version}, but the cluster needs {cluster.version}: install "
            "that version there, or remove the package with `apt remove skep`"
        )
    ports = dict.fromkeys((*cluster.list_ports(NodeRole.MANAGER), PEER_PORT, cluster.vxlan_port))
    busy = ", ".join(str(port) for port in ports if port in facts.ports_in_use)
    if facts.is_in_docker_swarm:
        yield "it is in a swarm of Docker, which has the same ports: run `docker swarm leave` there"
    elif busy:
        yield f"another program uses {busy}: find it with `ss -lntup`, and stop it"


def _check_clock(cluster: Cluster, facts: Facts) -> Iterator[str]:
    if abs(skew_s := facts.clock_offset_s - cluster.clock_offset_s) > _MAX_CLOCK_SKEW_S:
        yield f"its clock is {_format_skew(skew_s)} the cluster's: {_CLOCK_ADVICE}"


def _format_skew(skew_s: float) -> str:
    return f"{abs(skew_s):.0f} s {'ahead of' if skew_s > 0 else 'behind'}"


def _check_name(cluster: Cluster, host: Host, earlier: Sequence[Host]) -> Iterator[str]:
    hostname = host.facts.hostname
    advice = "give it another with `hostnamectl set-hostname NAME`"
    for other in earlier:
        if other.facts.hostname.lower() == hostname.lower():
            if other.facts.boot_id == host.facts.boot_id:
                yield f"it is the same machine as {other.name}: name it once"
            else:
                yield f"{other.name} has the same host name, {hostname}: {advice}"
            return
    for node in cluster.nodes if cluster.find_node(host) is None else ():
        if node.Description.Hostname.lower() == hostname.lower():
            removal = f", or remove that node if its machine is gone: docker node rm {node.ID}"
            remedy = advice if host.is_clone else advice + removal
            yield f"the node {node.ID} has the same host name, {hostname}: {remedy}"
