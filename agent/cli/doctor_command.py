"""`skep doctor`: diagnose this node's disk, swarm, managers, certificate and networks."""

from __future__ import annotations

import argparse
import os
import sys
from datetime import UTC, datetime
from pathlib import Path
from typing import TypeVar

import msgspec

from agent.adapters.unix_http import ErrorResponse, send_request
from agent.cli.host_flag import add_host_flag, parse_socket_path
from agent.core.diagnosis import (
    ClusterStatusView,
    SystemInfoView,
    diagnose_certificate,
    diagnose_disk,
    diagnose_managers,
    diagnose_node,
)
from api.errors import SkepError
from api.types.gateway_status import GatewayStatus

T = TypeVar("T")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the flags."""
    add_host_flag(parser, "the daemon's")


def run(parsed: argparse.Namespace) -> int:
    """Print a line for each problem; return 0 if there is none."""
    try:
        problems = _diagnose(parse_socket_path(parsed.host))
    except SkepError as error:
        problems = [f"daemon: {error.message}"]
    for line in problems:
        sys.stdout.write(f"{line}\n")
    if not problems:
        sys.stdout.write("This node has no known faults.\n")
    return 1 if problems else 0


def _diagnose(socket: Path) -> list[str]:
    info = _get_json(socket, "/info", SystemInfoView)
    disk = os.statvfs(info.DockerRootDir)
    problems = diagnose_disk(info.DockerRootDir, disk.f_bavail * disk.f_frsize) + diagnose_node(
        info.Swarm
    )
    problems += _diagnose_certificate_file(Path(info.DockerRootDir) / "swarm/certificates/node.crt")
    if info.Swarm.ControlAvailable:
        cluster = _get_json(socket, "/cluster/status", ClusterStatusView)
        problems += diagnose_managers(cluster) + (
            _diagnose_gateway(socket) if cluster.HasQuorum else []
        )
    differences = _get_json(socket, "/skep/networks/differences", list[str])
    return problems + [f"network: {difference}" for difference in differences]


def _diagnose_gateway(socket: Path) -> list[str]:
    try:
        problems = _get_json(socket, "/cluster/gateway", GatewayStatus).Problems
    except ErrorResponse as error:
        # A leader of an older version has no gateway.
        problems = [] if error.http_status == 404 else [error.message]
    return [f"gateway: {problem}" for problem in problems]


def _diagnose_certificate_file(file: Path) -> list[str]:
    try:
        pem = file.read_bytes()
    except FileNotFoundError:
        return []
    except OSError as error:
        return [f"certificate: cannot read {file}: {error.strerror}"]
    from pki.certificates import load_certificate  # noqa: PLC0415 - slow to import

    leaf = load_certificate(pem)
    return diagnose_certificate(
        leaf.not_valid_before_utc, leaf.not_valid_after_utc, datetime.now(UTC)
    )


def _get_json(socket: Path, target: str, response_type: type[T]) -> T:
    with send_request(socket, "GET", target) as response:
        return msgspec.json.decode(response.read(), type=response_type)
