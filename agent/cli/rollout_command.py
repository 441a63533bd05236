"""`skep rollout`: show and control the canary or blue-green rollout of a service's new revision."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterable
from pathlib import Path
from urllib.parse import quote

import msgspec

from agent.adapters.unix_http import send_request
from agent.cli.host_flag import add_host_flag, parse_socket_path
from agent.cli.rollout_format import format_metrics, format_result, format_summary
from agent.cli.rollout_watch import EXIT_CODES_HELP, NO_LEADER_MESSAGE, RolloutWatch
from agent.cli.service_command import show_history
from agent.cli.table import format_table
from api.errors import SkepError
from api.types.rollouts import RolloutResult, RolloutStatus
from process.durations import parse_duration_ns

_ACTIONS = {
    "promote": "advance to the next step",
    "promote-full": "skip to the last step",
    "complete": "stop the old tasks now, instead of keeping them for a rollback",
    "pause": "pause at this step",
    "resume": "continue after a pause",
    "abort": "return all traffic to the old tasks, and stop the new ones",
    "retry": "repeat an aborted rollout from the first step",
}
_HEADINGS = ("SERVICE", "STRATEGY", "STATE", "STEP", "SHARE", "OLD", "NEW")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the subcommands."""
    subcommands = parser.add_subparsers(dest="subcommand", metavar="COMMAND", required=True)
    add_host_flag(
        subcommands.add_parser("ls", help="list the rollouts in progress"), "the daemon's"
    )
    status = subcommands.add_parser(
        "status", help="show the state of a rollout", epilog=EXIT_CODES_HELP
    )
    status.add_argument("-w", "--watch", action="store_true", help="wait until the rollout ends")
    status.add_argument(
        "--until-paused", action="store_true", help="watch, and also succeed at a planned pause"
    )
    status.add_argument(
        "--timeout", type=_parse_seconds, metavar="DURATION", help="watch for at most this long"
    )
    status.add_argument("--json", action="store_true", help="print each state as a line of JSON")
    history = subcommands.add_parser("history", help="show a service's revisions and past rollouts")
    history.add_argument("--json", action="store_true", help="print the past rollouts as JSON")
    actions = [subcommands.add_parser(name, help=summary) for name, summary in _ACTIONS.items()]
    for subparser in (status, history, *actions):
        add_host_flag(subparser, "the daemon's")
        subparser.add_argument("service", metavar="SERVICE", help="name or id of the service")
        if subparser in actions:
            subparser.add_argument(
                "--revision", type=int, default=0, help="act only if this is still the new revision"
            )
            subparser.add_argument(
                "--step", type=int, default=0, help="act only if the rollout is still at this step"
            )


def run(parsed: argparse.Namespace) -> int:
    """Run the subcommand; return the exit code."""
    try:
        socket = parse_socket_path(parsed.host)
        if parsed.subcommand == "ls":
            _list_rollouts(socket)
            return 0
        if parsed.subcommand == "status":
            return _show_status(socket, parsed)
        if parsed.subcommand == "history":
            _show_history(socket, parsed)
            return 0
        target = f"{_rollout_path(parsed.service)}/{parsed.subcommand}"
        target += f"?revision={parsed.revision}&step={parsed.step}"
        sys.stdout.write(f"{_request_status(socket, 'POST', target).Message}\n")
    except SkepError as error:
        sys.stderr.write(f"skep rollout {parsed.subcommand}: {error.message}\n")
        return 1
    return 0


def _list_rollouts(socket: Path) -> None:
    with send_request(socket, "GET", "/cluster/rollouts") as response:
        rollouts = msgspec.json.decode(response.read(), type=list[RolloutStatus])
    _print_lines(format_table([_HEADINGS, *map(_format_row, rollouts)]))


def _format_row(rollout: RolloutStatus) -> tuple[str, ...]:
    step, canary_weight = f"{rollout.Step}/{len(rollout.Steps)}", f"{rollout.Share} %"
    task_counts = str(rollout.StableTasks), str(rollout.NewTasks)
    return (rollout.Service, rollout.Strategy, rollout.State, step, canary_weight, *task_counts)


def _show_status(socket: Path, parsed: argparse.Namespace) -> int:
    """Print a rollout's status, or watch it."""
    if parsed.watch or parsed.until_paused or parsed.timeout is not None:
        watch = RolloutWatch(
            socket, parsed.service, as_json=parsed.json, until_paused=parsed.until_paused
        )
        return watch.run(parsed.timeout)
    status = _request_status(socket, "GET", _rollout_path(parsed.service))
    if status.IsStale:
        sys.stderr.write(f"Warning: {NO_LEADER_MESSAGE}; this is the last known state\n")
    if parsed.json:
        _print_lines([msgspec.json.encode(status).decode()])
    else:
        _print_lines([format_summary(status), *format_metrics(status.Sides, status.Checks)])
    return 0


def _show_history(socket: Path, parsed: argparse.Namespace) -> None:
    """Print a service's revisions, and then its past rollouts, newest first."""
    if not parsed.json:
        show_history(socket, parsed.service)
    with send_request(socket, "GET", f"{_rollout_path(parsed.service)}s") as response:
        body = response.read()
    if parsed.json:
        _print_lines([body.decode().rstrip()])
        return
    for result in msgspec.json.decode(body, type=list[RolloutResult]):
        _print_lines(["", *format_result(result)])


def _print_lines(lines: Iterable[str]) -> None:
    sys.stdout.writelines(f"{line}\n" for line in lines)


def _parse_seconds(text: str) -> float:
    timeout_ns = parse_duration_ns(f"{text}s" if text.isdecimal() else text)
    if not timeout_ns:
        raise argparse.ArgumentTypeError(f"{text!r} is not a duration: write 90s, 5m or 1h30m")
    return timeout_ns / 1e9


def _rollout_path(service: str) -> str:
    return f"/services/{quote(service, safe='')}/rollout"


def _request_status(socket: Path, method: str, target: str) -> RolloutStatus:
    with send_request(socket, method, target) as response:
        return msgspec.json.decode(response.read(), type=RolloutStatus)
