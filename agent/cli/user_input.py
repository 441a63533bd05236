"""Input that several commands share: the `--host` flag of the local daemon, and confirmations."""

from __future__ import annotations

import argparse
import os
import sys
from pathlib import Path

from agent.startup.config import DEFAULT_HOST
from skep.api.errors import InvalidArgument


def add_host_flag(parser: argparse.ArgumentParser) -> None:
    """Add the `--host` flag."""
    parser.add_argument(
        "-H",
        "--host",
        default=os.environ.get("DOCKER_HOST") or DEFAULT_HOST,
        metavar="ADDRESS",
        help=f"the daemon's socket (default: $DOCKER_HOST, or {DEFAULT_HOST})",
    )


def parse_socket_path(host: str) -> Path:
    """Return the socket path of `unix://...`. Errors: InvalidArgument for other addresses."""
    if not host.startswith("unix://"):
        raise InvalidArgument(
            f"{host} is not a unix:// address: run this on the daemon's own machine"
        )
    return Path(host.removeprefix("unix://"))


def confirm(question: str) -> bool:
    """Ask a question on the terminal; only an explicit yes counts."""
    sys.stdout.write(f"{question} [y/N] ")
    sys.stdout.flush()
    return sys.stdin.readline().strip().lower() in {"y", "yes"}
