"""`skep wireguard`: encrypt the traffic between nodes, show its state, and rotate the keys."""

from __future__ import annotations

import argparse
import time
from collections.abc import Iterator, Mapping
from datetime import datetime

from skep.api.errors import InvalidArgument
from skep.api.labels.table.wireguard import WIREGUARD_PORT
from skep.api.types.monitoring.overview import FindingLevel
from skep.api.types.networking.wireguard import WireGuardPhase
from skep.api.types.networking.wireguard_status import WireGuardNodeStatus, WireGuardStatus
from skep.client.command import Command
from skep.client.connection.api_client import ApiClient, connect
from skep.client.connection.node import fetch_node_problems
from skep.client.core.diagnosis import is_tunnel_finding
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import add_format_flags, print_object
from skep.client.output.progress import Progress
from skep.client.output.tables import format_table
from skep.client.output.terminal import ask, can_ask, print_lines, print_warning, print_warnings
from skep.client.times import format_age_s
from skep.client.waiting import add_detach_flag, add_timeout_flag, wait

_PATH = "/cluster/wireguard"
_HEADINGS = ("NODE", "ADDRESS", "INTERFACE", "KEY AGE", "DIRECT", "RELAYED", "UNREACHABLE")
_MAX_NAMES = 3


def _show_status(args: argparse.Namespace) -> None:
    status = connect(args).get(_PATH, WireGuardStatus)
    print_object(args, status, _format_status(status))


def _format_status(status: WireGuardStatus) -> Iterator[str]:
    yield _summarize(status)
    yield from (f"waiting: {reason}" for reason in status.WaitingFor)
    if status.Nodes:
        names = {node.NodeID: node.Name for node in status.Nodes}
        yield ""
        yield from format_table([_HEADINGS, *(_format_row(node, names) for node in status.Nodes)])
        yield from (f"{node.Name}: {node.Error}" for node in status.Nodes if node.Error)
        yield from _describe_late_nodes(status)


def _describe_late_nodes(status: WireGuardStatus) -> Iterator[str]:
    for node in status.Nodes:
        if node.IsDown and not node.IsReady and not node.Error:
            yield f"{node.Name} is down, and switches to WireGuard when it returns"
        elif node.IsDown and node.IsRotating:
            yield f"{node.Name} is down, and keeps its old key until it returns"


def _summarize(status: WireGuardStatus) -> str:
    if status.IsEncrypted and status.IsEnabled:
        return f"WireGuard is on: traffic between nodes is encrypted, on UDP port {status.Port}"
    if not status.IsEnabled and status.Phase is WireGuardPhase.OFF:
        return "WireGuard is off"
    if status.IsEnabled:
        return (
            f"WireGuard is being switched on (phase {status.Phase}): not all traffic is encrypted"
        )
    return f"WireGuard is being switched off (phase {status.Phase})"


def _format_row(node: WireGuardNodeStatus, names: Mapping[str, str]) -> tuple[str, ...]:
    age = "-"
    if node.KeyCreatedAt:
        age_s = time.time() - datetime.fromisoformat(node.KeyCreatedAt).timestamp()
        age = format_age_s(max(int(age_s), 0)) + (", rotating" if node.IsRotating else "")
    if not node.HasReport:
        state = "node down" if node.IsDown else "no report"
        return node.Name, node.Address, state, age, "-", "-", "-"
    relayed = [
        f"{names.get(peer, peer)} via {names.get(relay, 'a relay')}"
        for peer, relay in node.RelayedPeers.items()
    ]
    return (
        node.Name,
        node.Address,
        node.Implementation or "none",
        age,
        str(node.DirectPeerCount),
        _format_peers(relayed),
        _format_peers([names.get(peer, peer) for peer in node.UnreachablePeers]),
    )


def _format_peers(names: list[str]) -> str:
    more = ", ..." if len(names) > _MAX_NAMES else ""
    return f"{len(names)} ({', '.join(sorted(names)[:_MAX_NAMES])}{more})" if names else "0"


def _add_wait_arguments(parser: argparse.ArgumentParser) -> None:
    add_detach_flag(parser, "return at once; the managers continue")
    add_timeout_flag(parser)


def _add_enable_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--port", type=int, help=f"the UDP port on every node (default {WIREGUARD_PORT.default})"
    )
    _add_wait_arguments(parser)


def _enable(args: argparse.Namespace) -> ExitCode:
    api = connect(args)
    query = {} if args.port is None else {"port": str(args.port)}
    status = api.post(f"{_PATH}/enable", WireGuardStatus, query=query)
    return _wait(args, api, status, "the switch continues; `skep wireguard disable` cancels it")


def _add_disable_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("-y", "--yes", action="store_true", help="do not ask for confirmation")
    parser.add_argument(
        "--force", action="store_true", help="switch it off even if that cuts nodes off"
    )
    _add_wait_arguments(parser)


def _disable(args: argparse.Namespace) -> ExitCode:
    api = connect(args)
    status = api.get(_PATH, WireGuardStatus)
    if status.IsEnabled and not args.yes:
        if status.Phase.carries_traffic:
            print_warning(
                "traffic between nodes will be sent in the clear, and every node must reach every "
                "other directly"
            )
        if not can_ask():
            raise InvalidArgument("nothing was changed: there is no terminal to ask, so add --yes")
        if not ask("Turn WireGuard off?"):
            raise InvalidArgument("nothing was changed")
    should_verify = status.IsEnabled and status.Phase.carries_traffic and not args.force
    query = {"force": 1 if args.force else None}
    status = api.post(f"{_PATH}/disable", WireGuardStatus, query=query)
    if args.detach or not should_verify:
        return _wait(args, api, status, "the switch continues")
    probing = "traffic now takes the direct paths: probing them"
    exit_code = _wait(args, api, status, "the switch continues, without probes", probing)
    return _verify_direct_paths(args, api) if exit_code is ExitCode.OK else exit_code


def _verify_direct_paths(args: argparse.Namespace, api: ApiClient) -> ExitCode:
    """Switch WireGuard on again if a tunnel fails: no node sees a provider's firewall before."""
    findings = filter(is_tunnel_finding, fetch_node_problems(api, should_probe_paths=True))
    if not (faults := [f.Message for f in findings if f.Level is FindingLevel.ERROR]):
        print_lines(["WireGuard is off"])
        return ExitCode.OK
    print_warnings([*faults, "nodes are cut off without WireGuard, so it is switched on again"])
    status = api.post(f"{_PATH}/enable", WireGuardStatus)
    _wait(args, api, status, "the switch continues")
    return ExitCode.FAILED


def _add_rotate_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("nodes", nargs="*", metavar="NODE", help="only these nodes; by default all")
    _add_wait_arguments(parser)


def _rotate(args: argparse.Namespace) -> ExitCode:
    api = connect(args)
    status = api.post(f"{_PATH}/rotate", WireGuardStatus, query={"node": args.nodes})
    success = "the keys of the nodes that are up are rotated"
    if not any(node.IsDown and node.IsRotating for node in status.Nodes):
        success = "the keys are rotated"
    return _wait(args, api, status, "the rotation continues", success)


def _wait(
    args: argparse.Namespace,
    api: ApiClient,
    first: WireGuardStatus,
    on_timeout: str,
    success: str = "",
) -> ExitCode:
    """Wait until the managers wait for nothing; fail if somebody reverses the setting."""
    if args.detach:
        print_lines([_summarize(first), *(f"waiting: {reason}" for reason in first.WaitingFor)])
        return ExitCode.OK
    status = first

    def poll(progress: Progress) -> ExitCode | None:
        nonlocal status
        status = api.get(_PATH, WireGuardStatus)
        if status.IsEnabled != first.IsEnabled:
            progress.warn(f"somebody has switched WireGuard {'on' if status.IsEnabled else 'off'}")
            return ExitCode.FAILED
        if not status.WaitingFor or (not success and status.IsEnabled and status.IsEncrypted):
            return ExitCode.OK
        progress.update(*(f"waiting: {reason}" for reason in status.WaitingFor))
        return None

    exit_code = wait(args, poll, on_timeout=on_timeout)
    if exit_code is ExitCode.OK:
        print_lines([success or _summarize(status)])
        print_warnings(_describe_late_nodes(status))
    return exit_code


STATUS = Command(
    description="Show whether the traffic between nodes is encrypted, and for each node its "
    "address, its key's age, and how it reaches its peers.",
    examples=("skep wireguard status", "skep wireguard status --format '{{.IsEncrypted}}'"),
    add_arguments=add_format_flags,
    run=_show_status,
)
ENABLE = Command(
    description="Encrypt the traffic between nodes. It moves into WireGuard once all nodes reach "
    "each other that way, and no container restarts.",
    examples=("skep wireguard enable", "skep wireguard enable --port 51821 --timeout 2m"),
    add_arguments=_add_enable_arguments,
    run=_enable,
)
DISABLE = Command(
    description="Stop encrypting the traffic between nodes, or cancel a switch that waits. "
    "If the nodes do not reach each other without WireGuard, the command refuses, or switches it "
    "on again.",
    examples=("skep wireguard disable", "skep wireguard disable --yes"),
    add_arguments=_add_disable_arguments,
    run=_disable,
)
ROTATE = Command(
    description="Replace the nodes' keys, one node after another. A node uses its new key once "
    "all its peers have it.",
    examples=("skep wireguard rotate", "skep wireguard rotate worker-1"),
    add_arguments=_add_rotate_arguments,
    run=_rotate,
)
