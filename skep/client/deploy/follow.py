"""Poll a stack's deploy until it ends, print its progress, and choose the exit code."""

from __future__ import annotations

import re
import time
from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from skep.api.behavior_changes.v0_4 import DEPLOY_LOG
from skep.api.behavior_changes.v0_5 import FAILING_REQUESTS
from skep.api.behavior_changes.v0_6 import JUDGED_ROLLBACKS
from skep.api.errors import NotFound, SkepError
from skep.api.labels.table.rollouts import AUTO_ROLLBACK
from skep.api.types.deploys.releases import build_release
from skep.api.types.deploys.stacks import (
    DeployState,
    ServiceState,
    StackErrors,
    StackHistoryEntry,
    StackServiceStatus,
    StackStatus,
    WatchState,
)
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path
from skep.client.connection.node import fetch_compatibility_level
from skep.client.core.deploy_progress import DeployTracker
from skep.client.deploy.environment_status import format_environment
from skep.client.deploy.format import format_result, format_service_state, format_state
from skep.client.deploy.options import WaitOptions
from skep.client.exit_codes import ExitCode
from skep.client.output.deploy_table import format_deploy_table
from skep.client.output.hints import format_hints
from skep.client.output.progress import Progress
from skep.client.output.terminal import print_error, print_lines
from skep.client.waiting import RecoveryPeriod, wait

WAIT_HELP = (
    "Exit codes of the wait: 0: deployed, or paused at a gate with --until-paused; 1: refused, "
    "rolled back, superseded, or a service is down or fails its requests; 3: a rollout was paused "
    "by a failure or by missing data; 4: timed out, while the deploy continues; 5: no response "
    "from the daemon."
)
_SKIPPED_STATES = (DeployState.ROLLED_BACK, DeployState.SUPERSEDED)
_IDLE_STATES = (DeployState.PAUSED, DeployState.DEPLOYED, DeployState.ROLLED_BACK)
_PULL_DENIED = re.compile("no basic auth credentials|pull access denied|authentication required")
_AUTH_HINT = "For a private registry, run `docker login`, and deploy with --with-registry-auth."
_ROLLBACK_NOTE = "The rollback stays in place. Deploy a working release, or choose one with --to."
_UNWATCHED_NOTE = (
    f"It has no watch period: that needs the label {AUTO_ROLLBACK}, and an earlier release."
)


def watch_deploy(
    api: ApiClient,
    options: WaitOptions,
    stack: str,
    number: int = 0,
    goal: DeployState = DeployState.DEPLOYED,
) -> ExitCode:
    """Watch a revision (by default the newest), and return OK if it ends in the state `goal`."""
    watch = _DeployWatch(api, options, stack, number, goal)
    flag = "--until-stable" if watch.until_stable else "--watch"
    on_timeout = f"the deploy continues: see `skep stack status {flag} {stack}`"
    exit_code = wait(options, watch.poll, on_timeout=on_timeout)
    if watch.result and exit_code is not ExitCode.OK:
        print_error("\n".join(watch.result))
    elif options.prints_text:
        print_lines(watch.result)
        for warning in watch.warnings:
            print_error(warning)
    return exit_code


def describe_serving_release(api: ApiClient, stack: str, *, after: int = 0) -> list[str]:
    """Return a line that names the release that a stack runs, if the history tells.

    after: a revision that must have been rolled back.
    """
    try:
        history = api.get(api_path("stacks", stack, "revisions"), list[StackHistoryEntry])
    except SkepError:  # the command's result stands
        return []
    states = {revision.Number: revision.State for revision in history}
    origin = _find_serving_origin(history)
    if origin is None or (after and states.get(after) is not DeployState.ROLLED_BACK):
        return []
    release = build_release(origin.Number, origin.Commit, origin.Message or origin.Summary)
    return [f"Stack {stack} runs the release of revision {release.describe()}."]


def _find_serving_origin(history: Sequence[StackHistoryEntry]) -> StackHistoryEntry | None:
    """Return the revision that first deployed the serving release. `history` is newest first."""
    origin = next((r for r in history if r.State not in _SKIPPED_STATES), None)
    if origin is None or origin.State is not DeployState.DEPLOYED:
        return None
    for revision in history:
        if origin.restored_number == revision.Number:
            origin = revision
    return origin


class _Outage(NamedTuple):
    """Why a deploy that has ended is no success yet.

    result:  the lines to print if it lasts; empty while the managers are undecided.
    hint:    the line to show until then.
    """

    result: list[str]
    hint: str


class _DeployWatch:
    """Polls the deploy of one revision; `result` holds the lines to print when the wait ends.

    `number` is the revision number; 0 selects the newest revision at the time of the first poll.
    """

    def __init__(
        self, api: ApiClient, options: WaitOptions, stack: str, number: int, goal: DeployState
    ) -> None:
        self.result: list[str] = []
        self.warnings: list[str] = []
        self.until_stable = options.until_stable
        self._api = api
        self._stack = stack
        self._number = number
        self._target_state = goal
        self._until_paused = options.until_paused
        self._has_format_flag = bool(options.format)
        self._is_quiet = options.quiet
        self._has_timed_log: bool | None = None
        self._tracker = DeployTracker()
        self._started_s = time.monotonic()
        self._hints: Sequence[str] = ()
        self._recovery = RecoveryPeriod()

    def poll(self, progress: Progress) -> ExitCode | None:
        try:
            path, query = api_path("stacks", self._stack), {"revision": self._number}
            status = self._api.get(path, StackStatus, query=query)
        except ErrorResponse as error:
            if error.http_status != 404 or not self._number:
                raise
            self.result = [f"Stack {self._stack} was removed during its deploy."]
            return ExitCode.FAILED
        revision = status.Revision
        if revision is None:
            raise NotFound(f"stack {self._stack} has no revisions: use `skep stack deploy`")
        self._number = revision.Number
        summary = format_result(self._stack, revision, status.FailedTasks)
        headlines = []
        hints = [
            f"Run `skep rollout {'promote' if s.State is ServiceState.PAUSED else 'resume'} "
            f"{s.Name}` to continue, or `skep stack rollback {self._stack}`."
            for s in status.Services
            if s.State in (ServiceState.PAUSED, ServiceState.HALTED)
        ]
        summary, hints = [*map(format_hints, summary)], [*map(format_hints, hints)]
        exit_code = self._get_exit_code(status, revision.State)
        if exit_code is ExitCode.OK and (outage := self._find_outage(status, revision)):
            if not hints and outage.result and revision.Number > 1 and not _is_rollback(revision):
                hints = [format_hints(f"`skep stack rollback {self._stack}` undoes this deploy.")]
            self.result = [*summary, *outage.result, *hints]
            hints = [outage.hint]
            exit_code = ExitCode.FAILED if outage.result and self._recovery.has_ended() else None
        elif exit_code is not None:
            self.result = [*summary, *hints]
            self._complete_result(status, revision, exit_code)
        elif revision.State is DeployState.ROLLING_BACK:
            self.result = summary  # printed if the wait ends before the rollback finishes
            headlines = [f"{format_state(self._stack, revision)}."]
        elif revision.State is DeployState.DEPLOYED:  # in its watch period
            hints = summary
        elif revision.phase and revision.State is not DeployState.PAUSED:
            headlines = [f"Phase: {revision.phase}"]
        is_idle = exit_code is None and revision.State in _IDLE_STATES
        self._show(progress, status, revision.State, headlines, hints if is_idle else [])
        return exit_code

    def _find_outage(self, status: StackStatus, revision: StackHistoryEntry) -> _Outage | None:
        # A service that was down anyway must not fail a rollback, whose retry goes further back.
        if _is_rollback(revision):
            is_judged = status.Defaults.includes(JUDGED_ROLLBACKS)
            return self._check_requests("the rollback", [_ROLLBACK_NOTE]) if is_judged else None
        if down := ", ".join(service.Name for service in status.Services if service.IsDown):
            outage = f"No task of {down} is healthy: `skep status` shows the cause."
            return _Outage(
                [f"{outage} This revision is not rolled back."],
                f"Waiting for a healthy task of {down}.",
            )
        is_serving = revision.State in (DeployState.DEPLOYED, DeployState.PAUSED)
        if is_serving and status.Defaults.includes(FAILING_REQUESTS):
            return self._check_requests("the jobs", [])
        return None

    def _check_requests(self, cause: str, notes: Sequence[str]) -> _Outage | None:
        errors = self._api.get(api_path("stacks", self._stack, "errors"), StackErrors)
        if names := ", ".join(service.Name for service in errors.Services):
            figures = [f"{service.Name}: {service.Message}" for service in errors.Services]
            failure = f"Requests to {names} are failing: `skep status` shows the cause."
            hint = f"Waiting for requests to {names} to succeed."
            return _Outage([*figures, failure, *notes], hint)
        return _Outage([], f"Checking the requests after {cause}.") if errors.IsUndecided else None

    def _complete_result(
        self, status: StackStatus, revision: StackHistoryEntry, exit_code: ExitCode
    ) -> None:
        self.warnings = [
            f"Warning: service {service.Name} runs, but may be unreachable: {service.Unproven}"
            for service in status.Services
            if service.Unproven
        ]
        self.warnings += [f"Warning: {s.Settings}" for s in status.Services if s.Settings]
        self.warnings += [
            f"Warning: no task of {service.Name} is healthy: `skep status` shows the cause"
            for service in status.Services
            if service.IsDown
        ]
        errors = [revision.Reason, *revision.Errors]
        is_pull_denied = exit_code is ExitCode.FAILED and any(map(_PULL_DENIED.search, errors))
        self.result += [_AUTH_HINT] if is_pull_denied else []
        if self.until_stable and revision.State is DeployState.DEPLOYED and not revision.Watch:
            self.result.append(_UNWATCHED_NOTE)
        if exit_code is ExitCode.OK:
            self.result += format_environment(status)

    def _show(
        self,
        progress: Progress,
        status: StackStatus,
        state: DeployState,
        headlines: Sequence[str],
        hints: Sequence[str],
    ) -> None:
        """Redraw the table on a terminal; else log the events, or each change as 0.3.0 does."""
        is_timed = not progress.is_live and self._should_time_log()
        elapsed_s = time.monotonic() - self._started_s
        progress.log(*self._tracker.take_notes(status, elapsed_s))
        events = self._tracker.update(status, elapsed_s)
        if progress.is_live:
            rows = [row for _, row in sorted(self._tracker.rows.items())]
            progress.draw(partial(format_deploy_table, rows, [*headlines, *hints]))
        elif is_timed:
            progress.log(*events, *(hint for hint in hints if hint not in self._hints))
            self._hints = hints
        else:
            lines = [_format_progress(service) for service in status.Services if service.State]
            marks = [state] if self._has_format_flag else []
            progress.report(status, *marks, *headlines, *lines, *hints)

    def _should_time_log(self) -> bool:
        if self._has_format_flag or self._is_quiet:
            return False
        if self._has_timed_log is None:
            level = fetch_compatibility_level(self._api)
            self._has_timed_log = not DEPLOY_LOG.is_disabled_at(level)
        return self._has_timed_log

    def _get_exit_code(self, status: StackStatus, state: DeployState) -> ExitCode | None:
        watch = status.Revision and status.Revision.Watch
        if state is DeployState.DEPLOYED and watch is not None:
            if self.until_stable and watch.State is WatchState.WATCHING:
                return None
            is_cancelled = self.until_stable and watch.State is WatchState.CANCELLED
            if is_cancelled or watch.State is WatchState.FAILED:
                return ExitCode.FAILED
        if state.is_final:
            return ExitCode.OK if state is self._target_state else ExitCode.FAILED
        if any(service.State is ServiceState.HALTED for service in status.Services):
            return ExitCode.HALTED
        return ExitCode.OK if state is DeployState.PAUSED and self._until_paused else None


def _is_rollback(revision: StackHistoryEntry) -> bool:
    is_undone = revision.State is DeployState.ROLLED_BACK
    return is_undone or revision.restored_number > 0


def _format_progress(service: StackServiceStatus) -> str:
    """Return a service's progress line. Failure reasons appear only in the final result."""
    has_failed = service.State in (ServiceState.FAILED, ServiceState.CRASHING)
    return f"{service.Name}: {service.State if has_failed else format_service_state(service)}"
