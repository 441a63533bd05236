"""Move the user's context off a node that is about to be removed."""

from __future__ import annotations

import argparse
from collections.abc import Collection, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from skep.api.errors import Conflict, SkepError
from skep.api.types.nodes import Node
from skep.api.types.swarm import SwarmInfo
from skep.client.connection.api_client import ApiClient
from skep.client.connection.resolve import choose_context
from skep.client.core.endpoint import Endpoint
from skep.client.docker_config import DEFAULT_CONTEXT, get_config_dir, get_context_dirs, read_json
from skep.client.machines.core.removal_state import is_reachable_manager
from skep.client.machines.locate import find_destination
from skep.process.atomic_files import replace_file_unsynced


class _Info(Struct, frozen=True):
    Swarm: SwarmInfo = SwarmInfo()


class ContextMove(Struct, frozen=True):
    """A context, and the address of the manager that it is to use."""

    name: str
    config_dir: Path
    endpoint: Endpoint


def plan_context_move(
    args: argparse.Namespace, api: ApiClient, nodes: Sequence[Node], leaving_ids: Collection[str]
) -> ContextMove | None:
    """Return the move, if this command is connected to a leaving node. Errors: Conflict."""
    if _fetch_node_id(api) not in leaving_ids:
        return None
    name, old = choose_context(args), api.endpoint
    managers = [n for n in nodes if n.ID not in leaving_ids and is_reachable_manager(n)]
    for node in managers if name != DEFAULT_CONTEXT and old.scheme == "ssh" else ():
        with suppress(SkepError):
            if (destination := find_destination(node)) is None:
                continue
            new = replace(old, host=destination.host, user=destination.user, port=destination.port)
            with closing(ApiClient(new)) as candidate:
                if _fetch_node_id(candidate) == node.ID:
                    return ContextMove(name, get_config_dir(args), new)
    example = f", such as {managers[0].Description.Hostname}" if managers else ""
    raise Conflict(
        f"this command is connected to a node that it would remove ({old}): run it against "
        f"another manager{example}, with --context or -H"
    )


def move_context(move: ContextMove) -> None:
    """Point a context at its new address, and keep its other settings. Errors: SkepError."""
    file = get_context_dirs(move.config_dir, move.name)[0] / "meta.json"
    content = read_json(file, dict[str, Any]) or {}
    content["Endpoints"]["docker"]["Host"] = str(move.endpoint)
    try:
        replace_file_unsynced(file, msgspec.json.encode(content), temporary=f"{file}.new")
    except OSError as error:
        raise SkepError(f'cannot change the context "{move.name}": {error}') from error


def _fetch_node_id(api: ApiClient) -> str:
    return api.get("/info", _Info).Swarm.NodeID
