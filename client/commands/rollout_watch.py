"""`--watch`: wait for the result of a service's last update."""

from __future__ import annotations

import argparse

from api.errors import SkepError, Unavailable
from api.types.rollouts import RolloutStatus
from api.types.services import Service, UpdateState, UpdateStatus
from api.types.tasks import Task, TaskState
from client.commands.rollout_format import format_metrics, format_summary
from client.connection.api_client import ApiClient, ErrorResponse, api_path
from client.exit_codes import ExitCode
from client.output.progress import Progress
from client.waiting import add_timeout_flag, wait

WAIT_HELP = (
    "Exit codes of --watch: 0: completed; 1: aborted or replaced; 3: paused by a failure or by "
    "missing data; 4: timed out; 5: no such service, or no response from the daemon."
)
NO_LEADER_MESSAGE = "the swarm does not have a leader"
_IN_PROGRESS_STATES = (UpdateState.UPDATING, UpdateState.ROLLBACK_STARTED)


def add_wait_flags(parser: argparse.ArgumentParser) -> None:
    """Add the flags that start a watch."""
    parser.add_argument("-w", "--watch", action="store_true", help="wait until the update ends")
    parser.add_argument(
        "--until-paused", action="store_true", help="watch, and also succeed at a planned pause"
    )
    add_timeout_flag(parser, "watch for at most this long, such as 90s or 5m")


def is_waiting(args: argparse.Namespace) -> bool:
    """Return whether the flags ask for a watch."""
    return bool(args.watch or args.until_paused or args.timeout is not None)


def watch_rollout(api: ApiClient, args: argparse.Namespace) -> ExitCode:
    """Show the progress of the update of `args.service`, and return its result."""
    return wait(args, _RolloutWatch(api, args).poll, on_timeout="the update continues")


class _RolloutWatch:
    """Follows the revision that it sees first, and ends if an update replaces it."""

    def __init__(self, api: ApiClient, args: argparse.Namespace) -> None:
        self._api = api
        self._path = api_path("services", args.service)
        self._is_formatted = bool(getattr(args, "format", ""))
        self._until_paused = args.until_paused
        self._revision: int | None = None

    def poll(self, progress: Progress) -> ExitCode | None:
        try:
            status = self._api.get(f"{self._path}/rollout", RolloutStatus)
        except ErrorResponse as error:
            if error.http_status != 404 or self._revision is not None:
                raise
            return self._poll_service(progress, error)
        if status.IsStale:
            raise Unavailable(NO_LEADER_MESSAGE)
        if self._revision is None and status.IsOutdated:
            return self._poll_service(progress, SkepError("the last update started no rollout"))
        self._revision = self._revision or status.NewRevision
        if status.NewRevision != self._revision:
            progress.warn(f"an update to revision {status.NewRevision} replaced the rollout")
            return ExitCode.OK if status.StableRevision == self._revision else ExitCode.FAILED
        exit_code = self._get_exit_code(status)
        # The metrics change all the time, so only the last state has them.
        has_metrics = exit_code is not None and not self._is_formatted
        metrics = format_metrics(status.Sides, status.Checks) if has_metrics else ()
        progress.report(status, format_summary(status), *metrics)
        return exit_code

    def _get_exit_code(self, status: RolloutStatus) -> ExitCode | None:
        if status.IsHalted:
            return ExitCode.HALTED
        if status.State == "completed" or (status.State == "paused" and self._until_paused):
            return ExitCode.OK
        return ExitCode.FAILED if status.State == "aborted" else None

    def _poll_service(self, progress: Progress, no_rollout_error: SkepError) -> ExitCode | None:
        """Poll a service that was created or updated without a rollout.

        Returns None until all its tasks run. Raises `no_rollout_error` for a job.
        """
        service = self._api.get(self._path, Service)
        filters = {"service": [service.ID], "desired-state": ["running"]}
        if service.Spec.Mode.Replicated is not None:
            wanted = service.Spec.Mode.Replicated.Replicas or 0
        elif service.Spec.Mode.Global is not None:
            # A new service has no tasks yet, which must not count as success.
            wanted = len({task.NodeID for task in self._list_tasks(filters)}) or 1
        else:
            raise no_rollout_error
        tasks = self._list_tasks({**filters, "_up-to-date": ["true"]})
        running = sum(task.Status.State is TaskState.RUNNING for task in tasks)
        update = service.UpdateStatus or UpdateStatus()
        summary = f"{running} of {wanted} tasks are up to date"
        message = "; ".join(filter(None, ("no rollout", update.Message, summary)))
        progress.report({"Service": service.Spec.Name, "Message": message}, message)
        if update.State == UpdateState.PAUSED:
            return ExitCode.HALTED
        if update.State in (UpdateState.ROLLBACK_PAUSED, UpdateState.ROLLBACK_COMPLETED):
            return ExitCode.FAILED
        is_done = update.State not in _IN_PROGRESS_STATES and running >= wanted
        return ExitCode.OK if is_done else None

    def _list_tasks(self, filters: dict[str, list[str]]) -> list[Task]:
        return self._api.get("/tasks", list[Task], query={"filters": filters})
