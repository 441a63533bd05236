"""`skep doctor` and `skep network doctor`: diagnose problems on a node."""

from __future__ import annotations

import argparse
import os
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import ParamSpec

from msgspec import Struct

from skep.api.behavior_changes.v0_3 import DOCTOR_EXPIRY
from skep.api.errors import SkepError
from skep.api.reasons.errors import ErrorReason, parse_error_message
from skep.api.types.monitoring.overview import Finding, FindingLevel, Overview
from skep.api.types.networking.gateway import GatewayStatus
from skep.client.command import Command, UsageError
from skep.client.command_table import has_node_code, import_node_module
from skep.client.connection.api_client import ApiClient, ErrorResponse, connect
from skep.client.connection.node import fetch_node_problems, is_change_disabled
from skep.client.core.diagnosis import (
    ClusterStatusView,
    SystemInfoView,
    diagnose_managers,
    diagnose_node,
    diagnose_secrets,
    explain_disk_problem,
    format_node_problem,
    is_duplicate,
    is_tunnel_finding,
)
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import add_format_flags, print_object
from skep.client.output.terminal import colored, print_lines, print_warning, print_warnings

P = ParamSpec("P")

_MAX_WARNINGS = 50


class DoctorReport(Struct, frozen=True):
    """The structured result that --format renders."""

    Problems: Sequence[str]


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    add_format_flags(parser, quiet_help="print only the problems")


def _add_doctor_arguments(parser: argparse.ArgumentParser) -> None:
    _add_arguments(parser)
    parser.add_argument(
        "--bundle",
        nargs="?",
        const="",
        metavar="FILE",
        help="write an archive for a bug report, from all nodes and without secrets "
        "(default: skep-bundle-TIME.tar.gz)",
    )


def _write_bundle(args: argparse.Namespace) -> int:
    from skep.client.bundle.write import write_bundle  # noqa: PLC0415 - slow to import

    if args.format:
        raise UsageError("--bundle writes an archive, so it takes no --format")
    if args.bundle == "-":
        raise UsageError("--bundle cannot write to the standard output: give the name of a file")
    path = Path(args.bundle or time.strftime("skep-bundle-%Y%m%d-%H%M%S.tar.gz"))
    archive = write_bundle(connect(args), path)
    for part, reason in archive.missing[:_MAX_WARNINGS]:
        print_warning(f"missing: {part}: {reason}")
    if (more_count := len(archive.missing) - _MAX_WARNINGS) > 0:
        print_warning(f"{more_count} more parts are missing: see index.json in the archive")
    node_count = sum(name.endswith("/node.json") for name in archive.sizes)
    summary = (
        f"Wrote {path}, with the reports of {node_count} node{'' if node_count == 1 else 's'}. "
        "It has names and addresses: read it before you share it."
    )
    print_lines([str(path) if args.quiet else summary])
    return ExitCode.OK


def _run_doctor(args: argparse.Namespace) -> int:
    if args.bundle is not None:
        return _write_bundle(args)
    api = connect(args)
    try:
        problems = _diagnose(api)
    except SkepError as error:
        problems = [f"daemon: {error.message}"]
    return _print_problems(args, problems, "This node has no known faults.")


def _run_network_doctor(args: argparse.Namespace) -> int:
    api = connect(args)
    try:
        problems = _fetch_network_differences(api)
    except ErrorResponse as error:
        if error.http_status < 500:
            raise
        problems = [f"the comparison failed: {error.message}"]
    problems += _run_probe("paths", _diagnose_tunnels, api)
    return _print_problems(args, problems, "The networks match the managers' state.")


def _print_problems(args: argparse.Namespace, problems: Sequence[str], ok_message: str) -> int:
    lines = [colored(problem, "red") for problem in problems] or [colored(ok_message, "green")]
    print_object(args, DoctorReport(problems), problems if args.quiet else lines)
    return ExitCode.FAILED if problems else ExitCode.OK


def _diagnose(api: ApiClient) -> list[str]:
    """Run all probes. Errors: SkepError if the daemon cannot be reached at all."""
    try:
        info = api.get("/info", SystemInfoView)
    except ErrorResponse as error:
        if error.http_status in (401, 403):
            raise
        problems = [f"daemon: {error.message}"]
    else:
        problems = _run_probe("disk", _diagnose_data_root, api, info.DockerRootDir)
        problems += diagnose_node(info.Swarm)
        is_silent = ErrorReason.MANAGER_TIMEOUT in parse_error_message(info.Swarm.Error)
        if info.Swarm.ControlAvailable and not is_silent:
            problems += _run_probe("managers", _diagnose_cluster, api)
    problems += _run_probe("network", _diagnose_networks, api)
    try:
        return _merge_daemon_problems(api, problems)
    except (SkepError, OSError) as error:
        return [*problems, f"node: the check failed: {error}"]


def _run_probe(
    subject: str, diagnose: Callable[P, list[str]], *args: P.args, **kwargs: P.kwargs
) -> list[str]:
    """Return the problems that a probe finds. A failure of the probe is reported as a problem."""
    try:
        return diagnose(*args, **kwargs)
    except (SkepError, OSError) as error:
        return [f"{subject}: the check failed: {error}"]


def _diagnose_cluster(api: ApiClient) -> list[str]:
    cluster = api.get("/cluster/status", ClusterStatusView)
    problems = diagnose_managers(cluster)
    if cluster.HasQuorum:
        problems += _run_probe("gateway", _diagnose_gateway, api)
        problems += _run_probe("secrets", _diagnose_secrets, api)
    return problems


def _diagnose_data_root(api: ApiClient, data_root: str) -> list[str]:
    # A Unix socket may be forwarded from another machine, so check that the directory is local.
    if api.endpoint.scheme != "unix" or not has_node_code() or not os.path.isdir(data_root):
        print_warning("the disk and the certificate are checked only by `skep doctor` on the node")
        return []
    checks = import_node_module("agent.cli.data_root_checks", "checking the disk")
    return list(checks.diagnose_data_root(data_root))


def _diagnose_gateway(api: ApiClient) -> list[str]:
    try:
        problems = api.get("/cluster/gateway", GatewayStatus).Problems
    except ErrorResponse as error:
        # Ignore a 404: older leaders have no gateway endpoint.
        problems = [] if error.http_status == 404 else [error.message]
    return [f"gateway: {problem}" for problem in problems]


def _diagnose_secrets(api: ApiClient) -> list[str]:
    try:
        problems = diagnose_secrets(api.get("/cluster/overview", Overview))
    except ErrorResponse as error:
        # Ignore a 404: older managers have no overview endpoint.
        return [] if error.http_status == 404 else [f"secrets: {error.message}"]
    if problems and is_change_disabled(api, DOCTOR_EXPIRY):
        print_warnings(problems)
        return []
    return problems


def _diagnose_networks(api: ApiClient) -> list[str]:
    try:
        return [f"network: {difference}" for difference in _fetch_network_differences(api)]
    except ErrorResponse as error:
        if error.http_status != 403:
            raise
        print_warning(f"the networks are not checked: {error.message}")
        return []


def _merge_daemon_problems(api: ApiClient, problems: Sequence[str]) -> list[str]:
    """Merge the daemon's errors into `problems` without duplicates, and print its warnings."""
    findings = _fetch_problems_if_permitted(api)
    explained_problems = [explain_disk_problem(problem, findings) for problem in problems]
    findings = [finding for finding in findings if not is_duplicate(finding, explained_problems)]
    for finding in findings:
        if finding.Level is not FindingLevel.ERROR:
            print_warning(format_node_problem(finding))
    return explained_problems + [
        format_node_problem(f) for f in findings if f.Level is FindingLevel.ERROR
    ]


def _fetch_problems_if_permitted(api: ApiClient) -> list[Finding]:
    try:
        return fetch_node_problems(api, should_probe_paths=True)
    except ErrorResponse as error:
        if error.http_status != 403:
            raise
        print_warning(f"the paths to other nodes are not checked: {error.message}")
        return []


def _diagnose_tunnels(api: ApiClient) -> list[str]:
    return [f.Message for f in _fetch_problems_if_permitted(api) if is_tunnel_finding(f)]


def _fetch_network_differences(api: ApiClient) -> list[str]:
    return api.get("/skep/networks/differences", list[str])


DOCTOR = Command(
    description="Check a running node: its swarm session, managers, HTTP gateway, secrets and "
    "networks; on the node itself, also its disk and certificate. It sends packets to the managers "
    "and through the tunnels, and works without managers. Print a line for each problem, "
    "and exit with 1 if there is any.\n\n"
    "With --bundle, write an archive for a bug report instead. On a manager it covers all nodes. "
    "It names the parts that are missing, and exits with 0 if it has written the archive.",
    examples=(
        "skep doctor",
        "skep doctor -H ssh://admin@node2 --format json",
        "skep doctor --bundle report.tar.gz",
    ),
    add_arguments=_add_doctor_arguments,
    run=_run_doctor,
)
NETWORK_DOCTOR = Command(
    description="Compare a node's tunnels, neighbour tables, virtual IPs and DNS names with the "
    "managers' state, and send packets through the tunnels. Print a line for each difference and "
    "broken path, and exit with 1 if there is any.",
    examples=("skep network doctor", "skep network doctor -H ssh://admin@node2"),
    add_arguments=_add_arguments,
    run=_run_network_doctor,
)
