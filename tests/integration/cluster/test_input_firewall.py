"""Rules of real firewalls are named only if they drop every connection to a port."""

from __future__ import annotations

import subprocess
import sys

import pytest

_CHECK = 'from agent.host.firewall import read_blocking_chain as f; print(f({}, "{}"))'
_UFW = """
iptables-nft -P INPUT DROP; iptables-nft -N before; iptables-nft -N local; iptables-nft -N user
iptables-nft -A INPUT -j before
iptables-nft -A before -i lo -j ACCEPT
iptables-nft -A before -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
iptables-nft -A before -p icmp --icmp-type echo-request -j ACCEPT
iptables-nft -A before -j local; iptables-nft -A before -j user
iptables-nft -A local -i eth9 -j RETURN; iptables-nft -A local -j DROP
iptables-nft -A user -p tcp --dport 22 -j ACCEPT
"""


def nft(policy, rules):
    hook = f"type filter hook input priority 0; policy {policy}"
    return f"nft 'table inet t {{ chain c {{ {hook}; {rules}; }}; }}'"


def find_chain(setup, port, protocol):
    script = f"{setup}\n{sys.executable} -c '{_CHECK.format(port, protocol)}'"
    return subprocess.check_output(["unshare", "--net", "sh", "-ec", script], text=True).strip()


@pytest.mark.parametrize(
    ("setup", "chain"),
    [
        ("true", ""),
        (_UFW, "ip filter INPUT"),
        (_UFW + "iptables-nft -A user -p tcp --dport 2376 -j ACCEPT", ""),
        (nft("accept", "tcp dport 2376 reject"), "inet t c"),
        (nft("accept", "ip saddr 192.0.2.1 drop"), ""),
        (nft("drop", "ip saddr 192.0.2.0/24 accept"), ""),
        (nft("drop", "tcp dport 2000-3000 accept"), ""),
        (nft("drop", "udp dport 2376 accept; ip protocol icmp accept"), "inet t c"),
        (nft("drop", "ct state vmap { established : accept, invalid : drop }"), "inet t c"),
    ],
)
def test_chain_is_named_if_it_blocks_the_port(setup, chain):
    assert find_chain(setup, 2376, "tcp") == chain


@pytest.mark.parametrize(
    ("setup", "chain"),
    [
        (_UFW + "iptables-nft -A user -p udp --dport 51820 -j ACCEPT", "ip filter INPUT"),
        (_UFW + "iptables-nft -A user -p udp --dport 4789 -s 192.0.2.0/24 -j ACCEPT", ""),
        (nft("drop", "tcp dport 4789 accept; iifname skepwg0 accept"), "inet t c"),
        (nft("drop", "ip protocol udp accept"), ""),
    ],
)
def test_chain_is_named_if_it_blocks_a_udp_port(setup, chain):
    assert find_chain(setup, 4789, "udp") == chain
