"""Wait until the services have a new version of a secret or config, and report the result."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Sequence
from contextlib import redirect_stdout
from dataclasses import dataclass, field
from functools import partial

from skep.api.behavior_changes.v0_4 import ROTATION_GATES
from skep.api.behavior_changes.v0_6 import JUDGED_ROTATIONS
from skep.api.reasons.errors import ErrorReason
from skep.api.types.deploys.contents import (
    RotateResponse,
    RotationErrors,
    RotationState,
    RotationStatus,
    ServiceRotation,
)
from skep.client.commands.project.hints import suggest_promotion
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path
from skep.client.connection.node import is_change_disabled
from skep.client.exit_codes import ExitCode
from skep.client.output.progress import Progress
from skep.client.waiting import RecoveryPeriod, add_timeout_flag, wait

WAIT_HELP = (
    "Exit codes of the wait: 0: all tasks have the version; 1: a service or its rollout was "
    "rolled back, requests have begun to fail, or a newer version has replaced it; 3: an update is "
    "paused by a failure, or makes no progress; 4: timed out; 5: no response from the daemon. The "
    "wait continues while a rollout waits to be promoted; below the compatibility level 0.4.0, it "
    "ends there with 0."
)
_UNFINISHED_STATES = (RotationState.UPDATING, RotationState.ROLLING_BACK)
_FAILED_STATES = (RotationState.ROLLED_BACK, RotationState.HALTED)


def add_wait_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags that skip or limit the wait."""
    parser.add_argument("-d", "--detach", action="store_true", help="do not wait for the services")
    add_timeout_flag(parser)


@dataclass
class _WaitState:
    """What a wait remembers between its polls.

    watched:    the services whose results count, including those of an earlier command.
    listed:     the watched services that a poll has listed. No poll lists a job.
    announced:  the waits that have been printed.
    """

    watched: set[str]
    listed: set[str] = field(default_factory=set)
    announced: set[str] = field(default_factory=set)
    recovery: RecoveryPeriod = field(default_factory=RecoveryPeriod)


def watch_rotation(
    api: ApiClient, args: argparse.Namespace, kind: str, rotation: RotateResponse
) -> ExitCode:
    """Wait for a rotation. Progress goes to stderr, since scripts parse stdout."""
    if args.detach:
        return ExitCode.OK
    on_timeout = f"the update continues: see `skep {kind} usage {args.name}`"
    poll = partial(_poll, api, kind, args.name, rotation.ID, _WaitState({*rotation.Services}))
    with redirect_stdout(sys.stderr):
        return wait(args, poll, on_timeout=on_timeout)


def _poll(
    api: ApiClient, kind: str, name: str, version_id: str, state: _WaitState, progress: Progress
) -> ExitCode | None:
    try:
        status = api.get(api_path(f"{kind}s", version_id, "rotation"), RotationStatus)
    except ErrorResponse as error:
        if ErrorReason.NO_ROUTE not in error.reasons:
            raise
        progress.warn("the manager is too old to report the result: see `skep rollout status`")
        return ExitCode.OK
    if not status.IsCurrent:
        progress.warn(f"another version has replaced this one: see `skep {kind} history {name}`")
        return ExitCode.FAILED
    services = _select_services(api, kind, status, state)
    progress.update(*map(_format_progress, services))
    if any(service.State in _UNFINISHED_STATES for service in services):
        return None
    paused = [service for service in services if service.State is RotationState.PAUSED]
    has_failed = any(service.State in _FAILED_STATES for service in services)
    if paused and not has_failed and not is_change_disabled(api, ROTATION_GATES):
        for service in paused:
            if (gate := _format_progress(service)) not in state.announced:
                state.announced.add(gate)
                command = suggest_promotion(api, service.Service)
                progress.warn(f"old tasks still use the previous version; waiting for `{command}`")
        return None
    exit_code = _report_result(progress, kind, name, services)
    if exit_code is ExitCode.OK and services and not is_change_disabled(api, JUDGED_ROTATIONS):
        errors = api.get(api_path(f"{kind}s", version_id, "errors"), RotationErrors)
        return _check_requests(errors, kind, name, state, progress)
    return exit_code


def _select_services(
    api: ApiClient, kind: str, status: RotationStatus, state: _WaitState
) -> list[ServiceRotation]:
    """Return the progress of the watched services."""
    state.watched.update(service.Service for service in status.Services if service.IsPending)
    services = [service for service in status.Services if service.Service in state.watched]
    state.listed.update(service.Service for service in services)
    gone = state.listed.difference(service.Service for service in services)
    if gone and not is_change_disabled(api, JUDGED_ROTATIONS):
        message = f"it no longer uses the {kind}: it was rolled back, changed or removed"
        services += [
            ServiceRotation(Service=service, State=RotationState.ROLLED_BACK, Message=message)
            for service in sorted(gone)
        ]
    return services


def _check_requests(
    errors: RotationErrors, kind: str, name: str, state: _WaitState, progress: Progress
) -> ExitCode | None:
    """Fail if requests have begun to fail with the version; return None until that is known."""
    names = ", ".join(service.Name for service in errors.Services)
    if names and not state.recovery.has_ended():
        if names not in state.announced:
            state.announced.add(names)
            progress.log(f"Waiting for requests to {names} to succeed.")
        return None
    for service in errors.Services:
        progress.warn(f"requests to {service.Name} fail since the rotation: {service.Message}")
    if errors.Services:
        progress.warn(f"the version stays in use: go back with `skep {kind} rollback {name}`")
        return ExitCode.FAILED
    return None if errors.IsUndecided else ExitCode.OK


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
            progress.warn(f"{service.Service} has not completed the rotation: {service.Message}")
    if states.isdisjoint(_FAILED_STATES):
        return ExitCode.OK
    if any(service.IsLockedOut for service in services):
        progress.warn(f"old tasks cannot log in to the database until {name} is rolled back")
    elif not any(service.IsRefused for service in services):  # its message has the remedy
        progress.warn(
            "if the new version is the cause, rotate to other content, or go back with "
            f"`skep {kind} rollback {name}`"
        )
    return ExitCode.FAILED if RotationState.ROLLED_BACK in states else ExitCode.HALTED
