"""Wait until a version of a secret or config has reached its services."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from contextlib import redirect_stdout
from functools import partial

from skep.api.types.contents import RotateResponse, RotationState, RotationStatus, ServiceRotation
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path
from skep.client.exit_codes import ExitCode
from skep.client.output.progress import Progress
from skep.client.waiting import add_timeout_flag, wait

WAIT_HELP = (
    "Exit codes of the wait: 0: all tasks have the version, or a rollout waits to be promoted; 1: "
    "a service was rolled back, or another version has followed; 3: an update is paused by a "
    "failure, or makes no progress; 4: timed out; 5: no response from the daemon."
)
_UNFINISHED_STATES = (RotationState.UPDATING, RotationState.ROLLING_BACK)


def add_wait_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags that skip or limit the wait."""
    parser.add_argument("-d", "--detach", action="store_true", help="do not wait for the services")
    add_timeout_flag(parser)


def watch_rotation(
    api: ApiClient, args: argparse.Namespace, kind: str, rotation: RotateResponse
) -> ExitCode:
    """Show the progress on the standard error, since scripts read the standard output."""
    if args.detach:
        return ExitCode.OK
    on_timeout = f"the update continues: see `skep {kind} usage {args.name}`"
    poll = partial(_poll, api, kind, args.name, rotation.ID, set(rotation.Services))
    with redirect_stdout(sys.stderr):
        return wait(args, poll, on_timeout=on_timeout)


def _poll(
    api: ApiClient, kind: str, name: str, version_id: str, watched: set[str], progress: Progress
) -> ExitCode | None:
    """Poll the watched services, and add those that an earlier command has left unfinished."""
    try:
        status = api.get(api_path(f"{kind}s", version_id, "rotation"), RotationStatus)
    except ErrorResponse as error:
        if not error.message.startswith("page not found"):
            raise
        progress.warn("the manager is too old to report the result: see `skep rollout status`")
        return ExitCode.OK
    if not status.IsCurrent:
        progress.warn(f"another version has replaced this one: see `skep {kind} history {name}`")
        return ExitCode.FAILED
    watched.update(service.Service for service in status.Services if service.IsPending)
    services = [service for service in status.Services if service.Service in watched]
    progress.update(*map(_format_progress, services))
    if any(service.State in _UNFINISHED_STATES for service in services):
        return None
    return _report_result(progress, kind, name, services)


def _format_progress(service: ServiceRotation) -> str:
    suffix = "; done" if service.State is RotationState.DONE else ""
    return f"{service.Service}: {service.Message}{suffix}"


def _report_result(
    progress: Progress, kind: str, name: str, services: Sequence[ServiceRotation]
) -> ExitCode:
    states = {service.State for service in services}
    for service in services:
        if service.State is RotationState.PAUSED:
            progress.warn(f"run `skep rollout promote {service.Service}` to continue")
        elif service.State is not RotationState.DONE:
            progress.warn(f"{service.Service} has not taken the version: {service.Message}")
    if states.isdisjoint((RotationState.ROLLED_BACK, RotationState.HALTED)):
        return ExitCode.OK
    progress.warn(f"rotate to other content, or go back with `skep {kind} rollback {name}`")
    return ExitCode.FAILED if RotationState.ROLLED_BACK in states else ExitCode.HALTED
