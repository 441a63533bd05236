"""`skep rollout status --watch`: wait for the result of a service's last update."""

from __future__ import annotations

import http.client
import json
import sys
import time
from enum import IntEnum
from pathlib import Path
from typing import TypeVar
from urllib.parse import quote

import msgspec

from agent.adapters.unix_http import ErrorResponse, send_request
from agent.cli.rollout_format import format_metrics, format_summary
from api.errors import SkepError, Unavailable
from api.types.rollouts import RolloutStatus
from api.types.services import Service, UpdateState, UpdateStatus
from api.types.tasks import Task, TaskState

T = TypeVar("T")

EXIT_CODES_HELP = (
    "Exit codes of a watch: 0: completed; 1: aborted or replaced; 3: paused by a failure or by "
    "missing data; 4: timed out; 5: no such service, or no response from the daemon."
)
NO_LEADER_MESSAGE = "the swarm does not have a leader"
_POLL_S = 0.5
_REQUEST_TIMEOUT_S = 10.0
_MAX_OUTAGE_S = 120.0
"""How long a watch without a timeout waits for a daemon that does not respond."""
_IN_PROGRESS_STATES = (UpdateState.UPDATING, UpdateState.ROLLBACK_STARTED)


class ExitCode(IntEnum):
    """The exit code of a watch. As in all commands, 2 is reserved for invalid usage."""

    COMPLETED = 0
    ABORTED = 1
    HALTED = 3
    TIMED_OUT = 4
    UNKNOWN = 5


class RolloutWatch:
    """Polls a service's rollout until it ends, even across daemon restarts.

    The watch follows the revision that it sees first, and exits if an update replaces it.
    """

    def __init__(self, socket: Path, service: str, *, as_json: bool, until_paused: bool) -> None:
        self._socket = socket
        self._path = f"/services/{quote(service, safe='')}"
        self._as_json = as_json
        self._until_paused = until_paused
        self._revision: int | None = None
        self._last_line = ""

    def run(self, timeout_s: float | None) -> ExitCode:
        """Print each change until there is a result, and return it."""
        started_s = last_response_s = time.monotonic()
        while True:
            is_unreachable = False
            try:
                if (exit_code := self._poll()) is not None:
                    return exit_code
                last_response_s = time.monotonic()
            except Unavailable as error:
                is_unreachable = True
                self._warn(f"{error.message}; trying again")
            except SkepError as error:
                self._warn(error.message)
                return ExitCode.UNKNOWN
            if timeout_s is None and time.monotonic() - last_response_s > _MAX_OUTAGE_S:
                self._warn(f"no answer for {_MAX_OUTAGE_S:g} s")
                return ExitCode.UNKNOWN
            if timeout_s is not None and time.monotonic() - started_s >= timeout_s:
                self._warn(f"no result after {timeout_s:g} s; the update continues")
                return ExitCode.UNKNOWN if is_unreachable else ExitCode.TIMED_OUT
            time.sleep(_POLL_S)

    def _poll(self) -> ExitCode | None:
        try:
            status = self._get(f"{self._path}/rollout", RolloutStatus)
        except ErrorResponse as error:
            if error.http_status != http.HTTPStatus.NOT_FOUND or self._revision is not None:
                raise
            return self._poll_service(error)
        if status.IsStale:
            raise Unavailable(NO_LEADER_MESSAGE)
        if self._revision is None and status.IsOutdated:
            return self._poll_service(SkepError("the last update started no rollout"))
        self._revision = self._revision or status.NewRevision
        if status.NewRevision != self._revision:
            self._warn(f"an update to revision {status.NewRevision} replaced the rollout")
            was_promoted = status.StableRevision == self._revision
            return ExitCode.COMPLETED if was_promoted else ExitCode.ABORTED
        exit_code = self._get_exit_code(status)
        self._print_status(status, is_last=exit_code is not None)
        return exit_code

    def _print_status(self, status: RolloutStatus, *, is_last: bool) -> None:
        """Print the status if the state has changed; add the metrics only to the last status."""
        summary = format_summary(status)
        if summary != self._last_line:
            self._print(msgspec.json.encode(status).decode() if self._as_json else summary)
        if is_last and not self._as_json:
            for line in format_metrics(status.Sides, status.Checks):
                self._print(line)
        self._last_line = summary

    def _get_exit_code(self, status: RolloutStatus) -> ExitCode | None:
        if status.IsHalted:
            return ExitCode.HALTED
        if status.State == "completed" or (status.State == "paused" and self._until_paused):
            return ExitCode.COMPLETED
        return ExitCode.ABORTED if status.State == "aborted" else None

    def _poll_service(self, no_rollout_error: SkepError) -> ExitCode | None:
        """Poll a service that was created or updated without a rollout.

        Returns None until all its tasks run. Raises `no_rollout_error` unless it is replicated.
        """
        service = self._get(self._path, Service)
        mode = service.Spec.Mode.Replicated
        if mode is None:
            raise no_rollout_error
        filters = {"service": [service.ID], "desired-state": ["running"], "_up-to-date": ["true"]}
        tasks = self._get(f"/tasks?filters={quote(json.dumps(filters))}", list[Task])
        running = sum(task.Status.State is TaskState.RUNNING for task in tasks)
        update = service.UpdateStatus or UpdateStatus()
        summary = f"{running} of {mode.Replicas} tasks are up to date"
        message = "; ".join(filter(None, ("no rollout", update.Message, summary)))
        fields = {"Service": service.Spec.Name, "Message": message}
        self._print(json.dumps(fields) if self._as_json else message)
        if update.State == UpdateState.PAUSED:
            return ExitCode.HALTED
        if update.State in (UpdateState.ROLLBACK_PAUSED, UpdateState.ROLLBACK_COMPLETED):
            return ExitCode.ABORTED
        is_done = update.State not in _IN_PROGRESS_STATES and running >= (mode.Replicas or 0)
        return ExitCode.COMPLETED if is_done else None

    def _get(self, target: str, response_type: type[T]) -> T:
        """Return a decoded response. Errors: Unavailable if a retry may help; ErrorResponse."""
        try:
            with send_request(
                self._socket, "GET", target, timeout_s=_REQUEST_TIMEOUT_S
            ) as response:
                return msgspec.json.decode(response.read(), type=response_type)
        except ErrorResponse as error:
            if error.http_status >= http.HTTPStatus.INTERNAL_SERVER_ERROR:
                raise Unavailable(error.message) from error
            raise
        except (OSError, http.client.HTTPException, msgspec.DecodeError) as error:
            raise Unavailable(f"incomplete response from {self._socket}: {error}") from error

    def _print(self, line: str) -> None:
        if line != self._last_line:
            self._last_line = line
            sys.stdout.write(f"{line}\n")
            sys.stdout.flush()

    def _warn(self, line: str) -> None:
        if line != self._last_line:
            self._last_line = line
            sys.stderr.write(f"skep rollout status: {line}\n")
