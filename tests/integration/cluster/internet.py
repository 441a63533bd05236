"""Hosts at two hosting providers, joined by a simulated internet with an MTU of 1,400.

    host ──────────────────── internet ─── router ─── host     1:1 NAT
    a public address on eth0     │    └─── router ─── host     masquerading
                              the user

The internet is the LAN's switch, but it routes. Every packet between two hosts passes it, and it
has no link to the machine's own network. Each host's firewall drops all incoming and forwarded
packets, except on the ports that the manual names for WireGuard.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from enum import Enum, auto
from functools import partial
from typing import ClassVar

from skep.api.types.networking.wireguard import DEFAULT_WIREGUARD_PORT
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan, start_all
from tests.integration.cluster.lan import Lan, run
from tests.integration.cluster.swarm import init_swarm, join, wait_until_settled

MTU = 1400
USER_ADDRESS = "192.0.2.250"
"""The address of clients and servers in the internet's namespace, and every link's gateway."""

_USER_PORTS = (80, 443, 8080, 8081)
_PRIVATE_BLOCKS = ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "240.0.0.0/4")


class Provider(Enum):
    """The value is the prefix of the public addresses. A's hosts use nftables, B's iptables."""

    A = "198.51.100."
    B = "203.0.113."


class Nat(Enum):
    """The translation between a host and the internet."""

    NONE = auto()
    ONE_TO_ONE = auto()
    """As in a cloud: all ports of the public address lead to the host's private address."""
    MASQUERADE = auto()
    """As in an office: random source ports, and only the user's ports are forwarded.

    All such hosts have the same private address, and an MTU of 1,500 on their own link.
    """


@dataclass(frozen=True)
class Site:
    """The place and the role of a host."""

    provider: Provider
    nat: Nat = Nat.NONE
    role: str = "manager"


_PRIVATE_PREFIXES = {Nat.ONE_TO_ONE: "172.31.5.", Nat.MASQUERADE: "192.168.1."}
_ONE_TO_ONE_RULES = """
table ip router {{
  chain prerouting {{ type nat hook prerouting priority -100; iifname uplink dnat to {private}; }}
  chain postrouting {{ type nat hook postrouting priority 100; oifname uplink snat to {public}; }}
}}
"""
_MASQUERADE_RULES = """
table ip router {{
  chain prerouting {{
    type nat hook prerouting priority -100;
    iifname uplink ip saddr {user} tcp dport {{ {ports} }} dnat to {private}
  }}
  chain postrouting {{
    type nat hook postrouting priority 100; oifname uplink masquerade fully-random
  }}
  chain input {{ type filter hook input priority 0; policy drop; }}
}}
"""
_NFTABLES_FIREWALL = """
table inet firewall
delete table inet firewall
table inet firewall {{
  chain input {{
    type filter hook input priority 0; policy drop;
    iif lo accept
    ct state established,related accept
    {rules}
  }}
  chain forward {{ type filter hook forward priority 0; policy drop; }}
}}
"""
_IPTABLES_FIREWALL = """
iptables-restore <<END
*filter
:INPUT DROP
:FORWARD DROP
-A INPUT -i lo -j ACCEPT
-A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
{rules}
COMMIT
END
"""


@dataclass
class Internet(Lan):
    """A network with a host at each of the `sites`. A host's `address` is its public one."""

    sites: Sequence[Site] = ()
    _cut_family: ClassVar[str] = "ip"

    def destroy(self) -> None:
        """Also delete the routers."""
        for number in range(self.size):
            run("ip", "netns", "del", self._router(number), check=False)
        super().destroy()

    def address(self, number: int) -> str:
        """Return a host's public address, which is its router's if it is behind NAT."""
        return f"{self.sites[number].provider.value}{11 + number}"

    def add_server_address(self) -> tuple[str, tuple[str, ...]]:
        """Return the user's address, and the command that enters the internet's namespace."""
        return USER_ADDRESS, ("nsenter", f"--net=/run/netns/{self._switch}")

    def load_firewall(self, number: int, *more_ports: tuple[str, int]) -> None:
        """Load a host's firewall anew. Each of `more_ports` is a protocol and a port to open."""
        site = self.sites[number]
        ports = [*more_ports, *(("tcp", port) for port in _USER_PORTS)]
        if site.nat is not Nat.MASQUERADE:
            ports.append(("udp", DEFAULT_WIREGUARD_PORT))
        if site.role == "manager":
            ports.append(("tcp", 2377))
        if site.provider is Provider.A:
            rules = "\n".join(f"{protocol} dport {port} accept" for protocol, port in ports)
            command = ["nft", _NFTABLES_FIREWALL.format(rules=rules)]
        else:
            rules = "\n".join(
                f"-A INPUT -p {kind} --dport {port} -j ACCEPT" for kind, port in ports
            )
            command = ["sh", "-c", _IPTABLES_FIREWALL.format(rules=rules)]
        run("ip", "netns", "exec", self.namespace(number), *command)

    def _router(self, number: int) -> str:
        return f"skep-{self.name}-router{number}"

    def _port_namespace(self, number: int, /) -> str:
        return self._switch if self.sites[number].nat is Nat.NONE else self._router(number)

    def _build_switch(self) -> None:
        routes = [f"route add blackhole {block}" for block in _PRIVATE_BLOCKS]
        _configure(self._switch, "link set lo up", f"address add {USER_ADDRESS} dev lo", *routes)
        _enable_forwarding(self._switch)
        for number, site in enumerate(self.sites):
            if site.nat is not Nat.NONE:
                self._add_router(number)

    def _add_router(self, number: int) -> None:
        router, nat = self._router(number), self.sites[number].nat
        run("ip", "netns", "add", router)
        self._connect(number, router, "uplink")
        _enable_forwarding(router)
        # While the host is unplugged, its packets must not take the default route.
        _configure(router, f"route add blackhole {_PRIVATE_PREFIXES[nat]}0/24 metric 100")
        rules = (_ONE_TO_ONE_RULES if nat is Nat.ONE_TO_ONE else _MASQUERADE_RULES).format(
            public=self.address(number),
            private=self._private_address(number),
            user=USER_ADDRESS,
            ports=", ".join(map(str, _USER_PORTS)),
        )
        run("ip", "netns", "exec", router, "nft", rules)

    def _private_address(self, number: int) -> str:
        nat = self.sites[number].nat
        return f"{_PRIVATE_PREFIXES[nat]}{10 if nat is Nat.MASQUERADE else 11 + number}"

    def _add_host(self, number: int) -> None:
        netns, nat = self.namespace(number), self.sites[number].nat
        run("ip", "netns", "add", netns)
        # There is no name server, so a lookup fails at once.
        _configure(netns, "link set lo up", "rule add dport 53 unreachable")
        self.load_firewall(number)
        if nat is Nat.NONE:
            self._connect(number, netns, "eth0")
            return
        gateway, mtu = f"{_PRIVATE_PREFIXES[nat]}1", 1500 if nat is Nat.MASQUERADE else MTU
        _configure(
            self._router(number),
            f"link add port{number} mtu {mtu} type veth peer name eth0 mtu {mtu} netns {netns}",
            f"address add {gateway}/24 dev port{number}",
            f"link set port{number} up",
        )
        _configure(
            netns,
            f"address add {self._private_address(number)}/24 dev eth0",
            "link set eth0 up",
            f"route add default via {gateway}",
        )

    def _connect(self, number: int, netns: str, device: str) -> None:
        """Link a namespace to the internet, with the public address of a host."""
        public = self.address(number)
        _configure(
            self._switch,
            f"link add port{number} mtu {MTU} type veth peer name {device} mtu {MTU} netns {netns}",
            f"address add {USER_ADDRESS} peer {public} dev port{number}",
            f"link set port{number} up",
        )
        _configure(
            netns,
            f"address add {public}/32 dev {device}",
            f"link set {device} up",
            f"route add default via {USER_ADDRESS} dev {device} onlink",
        )


def _configure(netns: str, *commands: str) -> None:
    run("sh", "-c", 'echo "$1" | ip -n "$0" -batch -', netns, "\n".join(commands))


def _enable_forwarding(netns: str) -> None:
    run("ip", "netns", "exec", netns, "sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward")


@contextmanager
def hosts_at_providers(sites: Sequence[Site], host_class: type[Host] = Host) -> Iterator[Cluster]:
    """Yield a host at each site; none is started yet. The managers' sites come first."""
    with hosts_on_a_lan(len(sites), host_class, lan_class=partial(Internet, sites=sites)) as hosts:
        yield hosts


def get_site(host: Host) -> Site:
    """Return the site of a host that `hosts_at_providers` has made."""
    assert isinstance(host.network, Internet)
    return host.network.sites[host.number]


def join_at_site(host: Host, via: Host) -> None:
    """Join a host in its site's role. Only a host behind 1:1 NAT names its public address."""
    site = get_site(host)
    flags = ("--advertise-addr", host.address) if site.nat is Nat.ONE_TO_ONE else ()
    join(host, via, site.role, *flags)


def create_wireguard_swarm(hosts: Cluster, heartbeat: str = "5s") -> None:
    """Start the hosts, and return when they form a settled swarm that uses WireGuard."""
    start_all(hosts)
    first, *others = hosts
    init_swarm(first, "--advertise-addr", first.address, "--dispatcher-heartbeat", heartbeat)
    first.skep("wireguard", "enable")
    with ThreadPoolExecutor(len(hosts)) as pool:
        list(pool.map(partial(join_at_site, via=first), others))
    wait_until_settled(hosts, sum(get_site(host).role == "manager" for host in hosts))
