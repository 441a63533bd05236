"""Machines and clusters as a setup finds them."""

from msgspec.structs import replace

from skep.api.types.nodes import ManagerStatus, Node, NodeDescription, NodeSpec, NodeStatus
from skep.api.types.swarm import SwarmInfo
from skep.client.machines.core.facts import Address, Facts
from skep.client.machines.core.firewall import parse_firewalls
from skep.client.machines.setup.core.hosts import Cluster, Host, Manager


def make_facts(number, **fields):
    """Return the facts of a fresh machine nodeN at 10.0.0.N."""
    facts = Facts(
        hostname=f"node{number}",
        system="debian12",
        architecture="amd64",
        has_systemd=True,
        programs={"apt-get": "/usr/bin/apt-get"},
        has_tun=True,
        free_bytes=10 << 30,
        boot_id=str(number),
        addresses=(Address(f"10.0.0.{number}", "eth0", has_default_route=True),),
    )
    return replace(facts, **fields)


def make_host(number, facts=None, **fields):
    return Host(name=f"root@node{number}", facts=make_facts(number, **facts or {}), **fields)


def make_membership(number, **fields):
    swarm = SwarmInfo(NodeID=f"id{number}", NodeAddr=f"10.0.0.{number}", LocalNodeState="active")
    return replace(swarm, **fields)


def make_node(number, role="worker", availability="active"):
    status = ManagerStatus(Reachability="reachable", Addr=f"10.0.0.{number}:2377")
    return Node(
        ID=f"id{number}",
        Spec=NodeSpec(
            Role=role, Availability=availability, Labels={"skep.ssh": f"root@node{number}"}
        ),
        Description=NodeDescription(Hostname=f"node{number}"),
        Status=NodeStatus(State="ready"),
        ManagerStatus=status if role == "manager" else None,
    )


def make_cluster(*others, firewalls=(), has_wireguard=True):
    """Return a cluster of the manager node1 and these nodes."""
    return Cluster(
        id="cluster",
        version="0.4.0",
        labels={"skep.wireguard": "on"} if has_wireguard else {},
        nodes=[make_node(1, "manager"), *others],
        managers=[Manager(name="node1", ip="10.0.0.1", firewalls=firewalls)],
    )


def make_ufw(*rules):
    """Return the firewalls of a machine whose ufw denies by default."""
    return parse_firewalls("\n".join(["=== ufw", "Status: active", *rules]))
