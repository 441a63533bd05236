"""Move the user's context off a node that is about to be removed."""

from __future__ import annotations

import argparse
from collections.abc import Collection, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec
from msgspec import Struct

from skep.api.errors import Conflict, SkepError
from skep.api.types.nodes import Node
from skep.client.connection.api_client import ApiClient
from skep.client.connection.resolve import choose_context
from skep.client.docker_config import DEFAULT_CONTEXT, get_config_dir, get_context_dirs, read_json
from skep.client.machines.connections import Connector
from skep.client.machines.core.removal_state import is_reachable_manager
from skep.client.machines.facts import read_facts
from skep.client.machines.locate import fetch_swarm_info, open_node
from skep.client.machines.machine import Machine
from skep.client.machines.setup.context import check_context, grant_access
from skep.client.machines.setup.core.hosts import Host
from skep.client.machines.setup.core.steps import describe_access
from skep.process.atomic_files import replace_file_unsynced


class ContextMove(Struct, frozen=True):
    """A context, and the manager that it is to use."""

    name: str
    config_dir: Path
    node_id: str
    machine: Machine
    host: Host

    def describe(self) -> dict[str, list[str]]:
        """Return the move's part of the plan."""
        heading = f"{self.host.facts.hostname} ({self.machine.destination})"
        return {heading: [*describe_access(self.host), f'take over the context "{self.name}"']}


def plan_context_move(
    args: argparse.Namespace,
    api: ApiClient,
    connector: Connector | None,
    nodes: Sequence[Node],
    leaving_ids: Collection[str],
) -> ContextMove | None:
    """Return the move, if this command is connected to a leaving node. Errors: Conflict."""
    if fetch_swarm_info(api).NodeID not in leaving_ids:
        return None
    name = choose_context(args)
    managers = [n for n in nodes if n.ID not in leaving_ids and is_reachable_manager(n)]
    if connector is not None and name != DEFAULT_CONTEXT and api.endpoint.scheme == "ssh":
        for node in managers:
            with suppress(SkepError):
                machine = open_node(connector, node)
                facts = read_facts(machine)
                host = Host(name=str(machine.destination), facts=facts, login=machine.login)
                return ContextMove(name, get_config_dir(args), node.ID, machine, host)
    example = f", such as {managers[0].Description.Hostname}" if managers else ""
    raise Conflict(
        f"this command is connected to a node that it would remove ({api.endpoint}): run it "
        f"against another manager{example}, with --context or -H"
    )


def move_context(move: ContextMove) -> ApiClient:
    """Point a context at its new manager, and return a client for it. Errors: SkepError."""
    endpoint = move.machine.destination.endpoint
    grant_access(move.machine, move.host)
    check_context(move.machine, move.node_id)
    file = get_context_dirs(move.config_dir, move.name)[0] / "meta.json"
    content = read_json(file, dict[str, Any]) or {}
    content["Endpoints"]["docker"]["Host"] = str(endpoint)
    try:
        replace_file_unsynced(file, msgspec.json.encode(content), temporary=f"{file}.new")
    except OSError as error:
        raise SkepError(f'cannot change the context "{move.name}": {error}') from error
    return ApiClient(endpoint)
