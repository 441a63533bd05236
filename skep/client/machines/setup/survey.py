"""Read the state of the machines and of the cluster, without changing it."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Any, Final

from msgspec.structs import replace

from skep.api.access.redaction import HIDDEN
from skep.api.errors import Conflict, Forbidden, SkepError, Unavailable
from skep.api.types.nodes import Node, Reachability, has_engine
from skep.api.types.swarm import LocalNodeState, Swarm, SwarmInfo
from skep.client.connection.api_client import ApiClient
from skep.client.machines.connections import Connector
from skep.client.machines.core.destination import Destination
from skep.client.machines.core.facts import Port
from skep.client.machines.facts import read_facts
from skep.client.machines.firewall import read_firewalls
from skep.client.machines.locate import fetch_membership, fetch_swarm_info, open_node
from skep.client.machines.machine import Machine
from skep.client.machines.packages.install import read_installation
from skep.client.machines.plan import print_step
from skep.client.machines.record import read_record
from skep.client.machines.setup.core.hosts import Cluster, Host, Manager
from skep.client.machines.setup.probe import stop_stale_listeners
from skep.client.output.terminal import print_warning
from skep.process.times import from_api_time

_PENDING_TIMEOUT_S: Final = 30.0
_POLL_S: Final = 0.5


def open_all(connector: Connector, destinations: Sequence[Destination]) -> list[Machine]:
    """Log in to one machine after the other, since each may ask. Errors: all of them, as one."""
    machines, errors = [], []
    for destination in destinations:
        try:
            machines.append(connector.open(destination))
        except SkepError as error:
            errors.append(error.message)
    if errors:
        raise SkepError("\n".join(errors))
    return machines


def survey_host(machine: Machine, advertise: str = "") -> Host:
    """Return the state of a machine, after the steps of an interrupted command have ended."""
    record = read_record(machine)
    if record.former_packages:
        print_step(machine.destination, "waiting for an earlier installation to end")
        read_installation(machine)
    stop_stale_listeners(machine)
    facts = read_facts(machine)
    try:
        swarm = fetch_membership(machine) if facts.is_daemon_running else SwarmInfo()
    except Unavailable:  # a socket may outlive its daemon
        facts, swarm = replace(read_facts(machine), is_daemon_running=False), SwarmInfo()
    deadline_s = time.monotonic() + _PENDING_TIMEOUT_S
    while swarm.LocalNodeState == LocalNodeState.PENDING and time.monotonic() < deadline_s:
        time.sleep(_POLL_S)
        swarm = fetch_membership(machine)
    return Host(
        name=str(machine.destination),
        facts=facts,
        login=machine.login,
        firewalls=read_firewalls(machine, *(address.interface for address in facts.addresses)),
        record=record,
        swarm=swarm,
        advertise=advertise,
    )


def survey_cluster(api: ApiClient) -> Cluster:
    """Return the state of the cluster, whose managers' machines are not open yet."""
    if not fetch_swarm_info(api).ControlAvailable:
        raise Conflict(
            f"{api.endpoint} is not a manager of a cluster: choose one with --context, or create "
            "one with `skep cluster init USER@HOST`"
        )
    swarm = api.get("/swarm", Swarm)
    if swarm.JoinTokens.Worker in ("", HIDDEN):
        raise Forbidden("only an administrator of the cluster can add nodes")
    nodes = api.get("/nodes", list[Node])
    members = api.get("/cluster/status", dict[str, Any])["Members"]
    cluster_time_s = from_api_time(api.get("/info", dict[str, Any])["SystemTime"]) / 1e9
    return Cluster(
        id=swarm.ID,
        version=max(members, key=lambda member: bool(member["IsLeader"]))["Version"],
        labels=swarm.Spec.Labels,
        data_path_port=swarm.DataPathPort or Cluster().data_path_port,
        nodes=nodes,
        managers=list(filter(None, map(_describe_manager, nodes))),
        clock_offset_s=cluster_time_s - time.time(),
    )


def _describe_manager(node: Node) -> Manager | None:
    status = node.ManagerStatus
    if status is None or status.Reachability != Reachability.REACHABLE:
        return None
    ip, _, port = status.Addr.rpartition(":")
    name = node.Description.Hostname or node.ID
    return Manager(name=name, node_id=node.ID, ip=ip.strip("[]"), port=Port(int(port)))


def open_managers(
    connector: Connector, api: ApiClient, cluster: Cluster, named: Sequence[Host]
) -> tuple[Cluster, dict[str, Machine]]:
    """Open the managers' machines, so that the ports can be tested from there too.

    A manager that the user has named is left out of the result, since it is one of the hosts.
    """
    nodes = {node.ID: node for node in cluster.nodes}
    known = {}
    if (endpoint := api.endpoint).scheme == "ssh":
        destination = Destination(endpoint.host, endpoint.user, endpoint.port)
        known[fetch_swarm_info(api).NodeID] = destination
    managers, machines = [], {}
    for manager in cluster.managers:
        node = nodes[manager.node_id]
        if any(host.swarm.NodeID == node.ID for host in named):
            continue
        # A destination such as `node1` may be a manager's host name too.
        name = manager.name + (" (manager)" if any(h.name == manager.name for h in named) else "")
        firewalls = None
        try:
            if has_engine(node.Description):
                machine = open_node(connector, node, known.get(node.ID))
                firewalls, machines[name] = read_firewalls(machine), machine
        except SkepError as error:
            print_warning(f"the ports are not tested from {name}: {error.message}")
        managers.append(replace(manager, name=name, firewalls=firewalls))
    return replace(cluster, managers=managers), machines
