"""Backward compatibility for commands that ignored Docker's current context in release 0.2.0."""

from __future__ import annotations

import argparse
import os
import sys

from skep.api.behavior_changes.v0_3 import DOCKER_CONTEXT
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.data_root import DEFAULT_DATA_ROOT
from skep.api.errors import SkepError
from skep.client.command_table import import_node_module
from skep.client.connection.api_client import ApiClient, limit_request_timeout
from skep.client.connection.node import fetch_node_level
from skep.client.core.endpoint import DEFAULT_SOCKET, Endpoint
from skep.client.output.terminal import is_terminal, print_warning

_TIMEOUT_S = 5.0


def prefer_local_node(args: argparse.Namespace, socket: str = DEFAULT_SOCKET) -> None:
    """Point `args.host` at the local daemon if that daemon's compatibility level is 0.2.0."""
    if not DOCKER_CONTEXT.is_disabled_at(_find_local_level(socket)):
        return
    args.host = f"unix://{socket}"
    if is_terminal(sys.stderr):
        print_warning(
            "this node has the compatibility level 0.2.0, so this command ignores Docker's "
            "current context: pass --context, or see `skep compatibility`"
        )


def _find_local_level(socket: str) -> CompatibilityLevel:
    if sys.platform != "linux":
        return NEWEST_LEVEL
    try:
        with limit_request_timeout(_TIMEOUT_S):
            return fetch_node_level(ApiClient(Endpoint("unix", path=socket)))
    except SkepError:
        # A cron job must not target another cluster just because the local daemon is down.
        if os.geteuid() != 0 or not os.path.isdir(DEFAULT_DATA_ROOT):
            return NEWEST_LEVEL
        origin = import_node_module("agent.startup.origin", "reading the data root")
        level: CompatibilityLevel = origin.read_default_level()
        return level
