"""Change a node through the cluster's API, and wait until it works."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from skep.api.errors import SkepError
from skep.api.types.networking.wireguard_status import WireGuardStatus
from skep.api.types.nodes import Node, NodeRole
from skep.client.connection.api_client import ApiClient, api_path
from skep.client.connection.node import fetch_node_problems
from skep.client.machines.conditions import wait_until
from skep.client.machines.locate import set_destination
from skep.client.machines.machine import Machine
from skep.client.machines.plan import print_step
from skep.client.machines.setup.core.hosts import Cluster
from skep.client.machines.setup.core.readiness import (
    explain_broken_paths,
    explain_not_manager,
    explain_not_ready,
    explain_wireguard,
)
from skep.client.output.terminal import print_error

_UPDATE_TIMEOUT_S: Final = 60.0


def update_node(
    api: ApiClient, node_id: str, name: str, *, is_joining: bool = False, **fields: str
) -> None:
    """Set fields of a node's spec, and its ssh destination `name`, unless it has them."""

    def attempt() -> str:
        set_destination(api, node_id, name, is_joining, **fields)
        return ""

    wait_until(name, attempt, _UPDATE_TIMEOUT_S)


def wait_for_node(
    api: ApiClient, cluster: Cluster, machine: Machine, node_id: str, timeout_s: float
) -> None:
    """Wait until a node is Ready, and reaches its peers. Errors: as `wait_until`."""

    def explain() -> str:
        if reason := explain_not_ready(api.get(api_path("nodes", node_id), Node)):
            return reason
        if cluster.has_wireguard:
            status = api.get("/cluster/wireguard", WireGuardStatus)
            if reason := explain_wireguard(status, node_id, cluster):
                return reason
        return explain_broken_paths(
            fetch_node_problems(machine.api, should_probe_paths=not cluster.has_wireguard)
        )

    wait_until(str(machine.destination), explain, timeout_s)


def wait_for_manager(api: ApiClient, name: str, node_id: str, timeout_s: float) -> None:
    """Wait until a node votes in Raft. Errors: as `wait_until`."""
    wait_until(
        name,
        lambda: explain_not_manager(api.get("/cluster/status", dict[str, Any])["Members"], node_id),
        timeout_s,
    )


def promote_nodes(api: ApiClient, node_ids: Mapping[str, str], timeout_s: float) -> None:
    """Make nodes managers, one at a time. If one fails, demote all again. Errors: SkepError."""
    started = []
    try:
        for name, node_id in node_ids.items():
            print_step(name, "becoming a manager")
            started.append(name)
            update_node(api, node_id, name, Role=NodeRole.MANAGER)
            wait_for_manager(api, name, node_id, timeout_s)
    except SkepError as error:
        print_error(error.message)
        for name in reversed(started):
            print_step(name, "becoming a worker again")
            update_node(api, node_ids[name], name, Role=NodeRole.WORKER)
        raise SkepError(
            f"{started[-1]} did not become a manager, so the machines stay workers: repeat this "
            "command to try again"
        ) from error
