"""The facts of a machine, parsed from the output of the script in `machines/facts.py`."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from ipaddress import IPv4Address, IPv4Network
from typing import Final, Literal, TypeAlias

from msgspec import Struct

from skep.api.errors import SkepError

Protocol: TypeAlias = Literal["tcp", "udp"]

SECTION_PREFIX: Final = "=== "
_LISTENING_STATES: Final[Mapping[Protocol, str]] = {"tcp": "0A", "udp": "07"}


class Port(Struct, frozen=True, order=True):
    """A port and its protocol."""

    number: int
    protocol: Protocol = "tcp"

    def __str__(self) -> str:
        return f"{self.number}/{self.protocol}"


class Address(Struct, frozen=True):
    """An IPv4 address of the machine. `interface` is "" if no route names it."""

    ip: str
    interface: str = ""
    has_default_route: bool = False


class Login(Struct, frozen=True, kw_only=True):
    """How ssh reached a machine.

    user:               the account that logged in.
    dialled_ips:        the IPv4 addresses that ssh dialled; none behind a jump host.
    server_ip:          the machine's own address at which the connection arrived.
    has_noisy_profile:  the user's shell prints text before it runs a command.
    """

    user: str = "root"
    dialled_ips: tuple[str, ...] = ()
    server_ip: str = ""
    has_noisy_profile: bool = False


class Facts(Struct, frozen=True, kw_only=True):
    """The state of a machine, which reading does not change.

    system:          ID and VERSION_ID of os-release, such as debian12 or ubuntu24.04.
    architecture:    dpkg's name, such as amd64; "" on a system without dpkg.
    packages:        the version of each package that is completely installed.
    programs:        the path of each of the programs `skep`, `docker` and `apt-get` that exists.
    kernel_modules:  the relevant modules that the kernel has; None if it has no list of them.
    clock_offset_s:  how far the machine's clock is ahead of the client's.
    boot_id:         identifies the running system, also among containers and cloned disks.
    """

    hostname: str
    system: str = ""
    system_name: str = ""
    architecture: str = ""
    has_systemd: bool = False
    packages: Mapping[str, str] = {}
    programs: Mapping[str, str] = {}
    kernel_modules: frozenset[str] | None = None
    has_tun: bool = False
    free_bytes: int = 0
    clock_offset_s: float = 0.0
    boot_id: str = ""
    addresses: tuple[Address, ...] = ()
    ports_in_use: frozenset[Port] = frozenset()
    is_daemon_running: bool = False
    has_swarm_state: bool = False
    is_in_docker_swarm: bool = False
    docker_group: tuple[str, ...] = ()

    @property
    def skep_version(self) -> str:
        """The release of the installed package, such as 0.4.0; "" without the package."""
        return self.packages.get("skep", "").partition("~")[0]


def has_kernel_wireguard(facts: Facts) -> bool:
    """Return whether the kernel is known to have WireGuard."""
    return "wireguard" in (facts.kernel_modules or ())


def list_missing_wireguard_packages(facts: Facts) -> list[str]:
    """Return the distribution's packages that a machine lacks for WireGuard."""
    names = ["wireguard-tools", *(() if has_kernel_wireguard(facts) else ("wireguard-go",))]
    return [name for name in names if name not in facts.packages]


def split_sections(output: str) -> dict[str, list[str]]:
    """Return the lines below each heading `=== NAME` of a script's output."""
    sections: dict[str, list[str]] = {}
    lines: list[str] = []
    for line in output.splitlines():
        if line.startswith(SECTION_PREFIX):
            lines = sections.setdefault(line.removeprefix(SECTION_PREFIX), [])
        elif line.strip():
            lines.append(line)
    return sections


def parse_facts(output: str, now_s: float) -> Facts:
    """Parse the script's output. `now_s` is the client's time at its end. Errors: SkepError."""
    sections = split_sections(output)
    try:
        values = _parse_pairs(sections["values"])
        return Facts(
            hostname=values["hostname"],
            system=values["system"],
            system_name=values["system_name"],
            architecture=values["architecture"],
            has_systemd="systemd" in values,
            packages={
                words[1]: words[2]
                for words in map(str.split, sections["packages"])
                if words[0] == "installed"
            },
            programs=_parse_pairs(sections["programs"]),
            kernel_modules=frozenset(sections["modules"]) if "module_index" in values else None,
            has_tun="tun" in values,
            free_bytes=int(values["free_kib"]) * 1024,
            clock_offset_s=float(sections["clock"][0]) - now_s,
            boot_id=values["boot_id"],
            addresses=tuple(_parse_addresses(sections["fib_trie"], sections["routes"])),
            ports_in_use=frozenset(_parse_ports(sections)),
            is_daemon_running="daemon" in values,
            has_swarm_state="swarm_state" in values,
            is_in_docker_swarm="docker_swarm" in values,
            docker_group=tuple(filter(None, values["docker_group"].split(","))),
        )
    except (LookupError, ValueError) as error:
        raise SkepError(f"cannot read the machine's facts: is it Linux? ({error!r})") from error


def _parse_pairs(lines: Sequence[str]) -> dict[str, str]:
    return {name: value for name, _, value in (line.partition(" ") for line in lines)}


def _parse_addresses(fib_trie: Sequence[str], routes: Sequence[str]) -> Iterator[Address]:
    networks = [
        (IPv4Network((_parse_hex_ip(row[1]), int(row[7], 16).bit_count()), strict=False), row[0])
        for row in map(str.split, routes[1:])
        if row[0] != "*"
    ]
    default_interfaces = [name for network, name in networks if network.prefixlen == 0]
    local_ips = re.findall(r"-- ([0-9.]+)\n\s*/32 host LOCAL", "\n".join(fib_trie))
    for ip in map(IPv4Address, dict.fromkeys(local_ips)):
        if not ip.is_loopback:
            # A cloud's /32 address lies in no route but the default one.
            matches = [(network.prefixlen, name) for network, name in networks if ip in network]
            interface = max(matches, default=(0, ""))[1]
            yield Address(str(ip), interface, interface in default_interfaces)


def _parse_hex_ip(text: str) -> int:
    return int.from_bytes(bytes.fromhex(text), "little")


def _parse_ports(sections: Mapping[str, Sequence[str]]) -> Iterator[Port]:
    for protocol, state in _LISTENING_STATES.items():
        for local_address, socket_state in map(str.split, sections[protocol]):
            if socket_state == state:
                yield Port(int(local_address.rpartition(":")[2], 16), protocol)
