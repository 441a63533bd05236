"""Implement `--watch` for rollouts and rollbacks: poll a service until its latest update ends."""

from __future__ import annotations

import argparse
import time
from collections.abc import Mapping
from functools import partial

from skep.api.errors import SkepError, Unavailable
from skep.api.types.deploys.rollouts import RolloutStatus
from skep.api.types.services import Service, UpdateState, UpdateStatus
from skep.api.types.tasks import Task, TaskState
from skep.client.commands.rollouts.format import format_metrics, format_state, format_summary
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path
from skep.client.exit_codes import ExitCode
from skep.client.output.progress import Progress
from skep.client.output.terminal import print_lines, print_warning
from skep.client.waiting import add_timeout_flag, wait

NO_LEADER_MESSAGE = "the swarm does not have a leader"
_LEGACY_POLL_INTERVAL_S = 1.0
_IN_PROGRESS_STATES = (UpdateState.UPDATING, UpdateState.ROLLBACK_STARTED)
_UPDATE_EXIT_CODES: Mapping[str, ExitCode] = {
    UpdateState.PAUSED: ExitCode.HALTED,
    UpdateState.ROLLBACK_PAUSED: ExitCode.FAILED,
    UpdateState.ROLLBACK_COMPLETED: ExitCode.FAILED,
}
_ROLLBACK_EXIT_CODES: Mapping[str, ExitCode] = {
    UpdateState.PAUSED: ExitCode.HALTED,
    UpdateState.ROLLBACK_PAUSED: ExitCode.HALTED,
}


def add_wait_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags that start a watch."""
    parser.add_argument("-w", "--watch", action="store_true", help="wait until the update ends")
    add_timeout_flag(parser, "watch for at most this long, such as 90s or 5m")


def is_waiting(args: argparse.Namespace) -> bool:
    """Return whether --watch or --timeout was given."""
    return bool(args.watch or args.timeout is not None)


def watch_rollout(api: ApiClient, args: argparse.Namespace) -> ExitCode:
    """Show the progress of the latest update to `args.service`, and return the exit code."""
    return wait(args, _RolloutWatch(api, args).poll, on_timeout="the update continues")


def print_status_lines(api: ApiClient, service: str, *, should_watch: bool) -> ExitCode:
    """Print a rollout's state in the 0.2.0 format: one line, or one per change when watching."""
    last_line = ""
    while True:
        status = api.get(api_path("services", service, "rollout"), RolloutStatus)
        if (line := format_state(status)) != last_line:
            if status.IsStale:
                print_warning(f"{NO_LEADER_MESSAGE}; this is the last known state")
            print_lines([last_line := line])
        if not should_watch or status.State == "completed":
            return ExitCode.OK
        if status.State == "aborted":
            return ExitCode.FAILED
        time.sleep(_LEGACY_POLL_INTERVAL_S)


def watch_rollback(api: ApiClient, args: argparse.Namespace) -> ExitCode:
    """Show the progress of a rollback that the user has requested, and return the exit code."""
    poll = partial(_poll_rollback, api, api_path("services", args.service))
    return wait(args, poll, on_timeout="the rollback continues")


class _RolloutWatch:
    """Follows the rollout found by the first poll, until it ends or a newer update replaces it."""

    def __init__(self, api: ApiClient, args: argparse.Namespace) -> None:
        self._api = api
        self._path = api_path("services", args.service)
        self._has_format_flag = bool(args.format)
        self._until_paused = args.until_paused
        self._revision: int | None = None

    def poll(self, progress: Progress) -> ExitCode | None:
        try:
            status = self._api.get(f"{self._path}/rollout", RolloutStatus)
        except ErrorResponse as error:
            if error.http_status != 404 or self._revision is not None:
                raise
            return _poll_service(self._api, self._path, progress, error)
        if status.IsStale:
            raise Unavailable(NO_LEADER_MESSAGE)
        if self._revision is None and status.IsOutdated:
            job_error = SkepError("the last update started no rollout")
            return _poll_service(self._api, self._path, progress, job_error)
        self._revision = self._revision or status.NewRevision
        if status.NewRevision != self._revision:
            name = status.NewRelease.describe() if status.NewRelease else status.NewRevision
            progress.warn(f"an update to revision {name} replaced the rollout")
            return ExitCode.OK if status.StableRevision == self._revision else ExitCode.FAILED
        exit_code = self._get_exit_code(status)
        # The metrics change constantly, so print them only with the final state.
        should_print_metrics = exit_code is not None and not self._has_format_flag
        metrics = format_metrics(status.Sides, status.Checks) if should_print_metrics else ()
        progress.report(status, format_summary(status), *metrics)
        return exit_code

    def _get_exit_code(self, status: RolloutStatus) -> ExitCode | None:
        if status.IsHalted:
            return ExitCode.HALTED
        if status.State == "completed" or (status.State == "paused" and self._until_paused):
            return ExitCode.OK
        return ExitCode.FAILED if status.State == "aborted" else None


def _poll_rollback(api: ApiClient, path: str, progress: Progress) -> ExitCode | None:
    job_error = SkepError("the rollback of a job cannot be watched: see `skep service ps`")
    return _poll_service(api, path, progress, job_error, _ROLLBACK_EXIT_CODES)


def _poll_service(
    api: ApiClient,
    path: str,
    progress: Progress,
    job_error: SkepError,
    failure_exit_codes: Mapping[str, ExitCode] = _UPDATE_EXIT_CODES,
) -> ExitCode | None:
    """Poll a service update that is not a rollout; return None while it is in progress.

    Raises `job_error` if the service is a job, which cannot be watched.
    """
    service = api.get(path, Service)
    filters = {"service": [service.ID], "desired-state": ["running"]}
    if service.Spec.Mode.Replicated is not None:
        desired_count = service.Spec.Mode.Replicated.Replicas or 0
    elif service.Spec.Mode.Global is not None:
        # A new service has no tasks yet, which must not count as success.
        desired_count = len({task.NodeID for task in _list_tasks(api, filters)}) or 1
    else:
        raise job_error
    tasks = _list_tasks(api, {**filters, "_up-to-date": ["true"]})
    running = sum(task.Status.State is TaskState.RUNNING for task in tasks)
    update = service.UpdateStatus or UpdateStatus()
    summary = f"{running} of {desired_count} tasks are up to date"
    message = "; ".join(filter(None, ("no rollout", update.Message, summary)))
    progress.report({"Service": service.Spec.Name, "Message": message}, message)
    if update.State in failure_exit_codes:
        return failure_exit_codes[update.State]
    is_done = update.State not in _IN_PROGRESS_STATES and running >= desired_count
    return ExitCode.OK if is_done else None


def _list_tasks(api: ApiClient, filters: Mapping[str, list[str]]) -> list[Task]:
    return api.get("/tasks", list[Task], query={"filters": filters})
