"""Change a node through the cluster's API, and wait until it works."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from typing import Any, Final

from skep.api.errors import SkepError, Unavailable
from skep.api.labels.table.cluster import SSH_DESTINATION
from skep.api.types.nodes import Node, NodeRole
from skep.api.types.wireguard_status import WireGuardStatus
from skep.client.connection.api_client import ApiClient, api_path
from skep.client.connection.node import fetch_node_problems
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
from skep.client.waiting import is_transient

_POLL_S: Final = 0.5
_QUIET_S: Final = 5.0
_UPDATE_TIMEOUT_S: Final = 60.0


class NotReady(Unavailable):
    """A node did not reach a state in time, and the cluster has said why."""


def wait_until(name: str, explain: Callable[[], str], timeout_s: float) -> None:
    """Wait until `explain` gives no more reason to wait.

    Errors:  NotReady; the error of the last attempt, if that one failed.
    """
    started_s, shown = time.monotonic(), ""
    while True:
        elapsed_s = time.monotonic() - started_s
        try:
            if not (reason := explain()):
                return
        except SkepError as error:
            is_retryable = is_transient(error) or "out of sequence" in error.message
            if elapsed_s >= timeout_s or not is_retryable:
                raise
            reason = error.message
        if elapsed_s >= timeout_s:
            raise NotReady(f"{name}: after {timeout_s:g} s, {reason}")
        if elapsed_s >= _QUIET_S and reason != shown:
            print_step(name, f"waiting, because {reason}")
            shown = reason
        time.sleep(_POLL_S)


def update_node(api: ApiClient, node_id: str, name: str, **fields: str) -> None:
    """Set fields of a node's spec, and its ssh destination `name`, unless it has them."""

    def attempt() -> str:
        node = api.get(api_path("nodes", node_id), dict[str, Any])
        labels = {**(node["Spec"].get("Labels") or {}), SSH_DESTINATION.name: name}
        if (spec := {**node["Spec"], **fields, "Labels": labels}) != node["Spec"]:
            query = {"version": node["Version"]["Index"]}
            api.call("POST", api_path("nodes", node_id, "update"), query=query, body=spec)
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
