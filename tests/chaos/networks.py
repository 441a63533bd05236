"""The networks of the fault run, each with its faults and operations."""

from contextlib import contextmanager
from dataclasses import dataclass, replace

from tests.chaos.faults import FAULTS, FOREVER, Fault, Harm, block
from tests.chaos.operations import OPERATIONS
from tests.integration.cluster.internet import Nat, Provider, Site
from tests.integration.cluster.lan import kill_all
from tests.integration.cluster.wireguard_hosts import find_wireguard_interface, list_wireguard_go

_RELAYED_WITHIN_S = 10


@dataclass(frozen=True)
class Network:
    """With `sites`, the nodes are at two providers, and use WireGuard. Otherwise on one LAN."""

    faults: dict[str, Fault]
    operations: tuple[str, ...]
    sites: tuple[Site, ...] = ()


@contextmanager
def _delete_interface(machine, _others, _chance):
    machine.run("ip", "link", "del", find_wireguard_interface(machine))
    yield


@contextmanager
def _kill_wireguard_go(machine, _others, _chance):
    """With the kernel's module there is no such process, and nothing happens."""
    kill_all(list_wireguard_go(machine))
    yield


@contextmanager
def _flush_and_reload_firewall(machine, _others, _chance):
    machine.run("nft", "flush", "ruleset")
    yield
    machine.network.load_firewall(machine.number)


_PROVIDER_FAULTS = {
    **{name: fault for name, fault in FAULTS.items() if name != "clone"},  # it would need a site
    # A relay replaces the link, so the requests must succeed again while the fault lasts.
    "one-link": replace(FAULTS["one-link"], finding="", harms_for_s=_RELAYED_WITHIN_S),
    "firewall-flushed": replace(FAULTS["firewall-flushed"], cause=_flush_and_reload_firewall),
    "tunnel-port-blocked": replace(
        FAULTS["tunnel-port-blocked"], cause=block("udp dport 51820"), finding="51820"
    ),
    "lossy-tunnel": replace(
        FAULTS["lossy-tunnel"],
        cause=block("udp dport 51820 numgen random mod 2 == 0"),
        finding="51820",
    ),
    "wireguard-go-killed": Fault(_kill_wireguard_go, Harm.AT_THE_NODE, "", FOREVER),
    "wireguard-interface-deleted": Fault(_delete_interface, Harm.AT_THE_NODE, "", FOREVER),
}
_PROVIDER_SITES = (
    Site(Provider.A),
    Site(Provider.A),
    Site(Provider.B, Nat.ONE_TO_ONE),
    Site(Provider.B, Nat.MASQUERADE, "worker"),
)

NETWORKS = {
    "lan": Network(FAULTS, OPERATIONS),
    "providers": Network(_PROVIDER_FAULTS, (*OPERATIONS, "rotate_keys"), _PROVIDER_SITES),
}
