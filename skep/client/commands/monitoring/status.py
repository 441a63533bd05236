"""`skep status`: show the cluster's problems, ongoing changes and hazards (risky settings)."""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Callable
from concurrent.futures import FIRST_COMPLETED, Future, wait
from contextvars import copy_context
from functools import partial
from http import HTTPStatus
from threading import Thread
from typing import Any, TypeVar

from msgspec.structs import replace

from skep.api.behavior_changes.v0_4 import FINDING_DETAILS
from skep.api.behavior_changes.v0_5 import UNKNOWN_STATUS
from skep.api.errors import SkepError
from skep.api.reasons.errors import ErrorReason
from skep.api.types.monitoring.overview import (
    MANAGER_SILENT,
    MAX_NAMED_FINDINGS,
    Finding,
    Overview,
    StatusCheckState,
)
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.client.command import Command
from skep.client.connection.api_client import ApiClient, ErrorResponse, connect
from skep.client.connection.node import (
    fetch_compatibility_level,
    fetch_node_problems,
    is_change_disabled,
)
from skep.client.core.diagnosis import add_node_problems
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import add_format_flags, print_object
from skep.client.output.hazards import print_hazards
from skep.client.output.overview import format_object, format_overview
from skep.client.output.terminal import print_error

T = TypeVar("T")

_MAX_HAZARDS = 5
_EVIDENCE_WAIT_S = 5.0
_EVIDENCE_POLL_S = 0.5
_SLOW_RESPONSE_S = 1.0
_MANAGER_GRACE_PERIOD_S = 3.0  # extra wait once the daemon reports its manager unresponsive
_EMPTY_OVERVIEW = Overview(
    IsStale=True, Nodes=0, Services=0, Counts=dict.fromkeys(Level, 0), Problems=[], Changes=[]
)


def _add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--strict", action="store_true", help="count warnings as errors")
    add_format_flags(parser, quiet_help="print only the objects with errors, such as service/web")


def _show_status(args: argparse.Namespace) -> int:
    api = connect(args)
    overview = _fetch_overview(api)
    needs_evidence = _needs_evidence(api, overview)
    if needs_evidence:
        overview = _wait_for_evidence(api, overview)
    has_details = not args.quiet and _shows_details(api, overview)
    if has_details and not overview.IsStale and any(f.TaskID for f in overview.Problems):
        overview = _add_output(api, overview)
    failing_levels = (Level.ERROR, Level.WARNING) if args.strict else (Level.ERROR,)
    names = dict.fromkeys(
        format_object(f)
        for f in overview.Problems
        if f.Level in failing_levels
        or (f.IsUnknown and (needs_evidence or f.Reason == "check-failed"))
    )
    if not args.quiet and not args.format:
        print_hazards(overview.Hazards[:_MAX_HAZARDS])
        if len(overview.Hazards) > _MAX_HAZARDS:
            print_error("There are more hazards: see `skep status --format json`.")
    lines = names if args.quiet else format_overview(overview, has_details=has_details)
    print_object(args, overview, lines)
    for advice in () if args.quiet or args.format else overview.Advice:
        sys.stdout.flush()
        print_error(f"\nAdvice: {advice.Message}.\n  $ {advice.Command}")
    if names or (needs_evidence and _has_unknown_check(overview)):
        return ExitCode.FAILED
    return ExitCode.HALTED if overview.Counts[Level.WAITING] else ExitCode.OK


def _needs_evidence(api: ApiClient, overview: Overview) -> bool:
    """Return whether evidence is missing, and the cluster's level makes that a failure."""
    is_unknown = _has_unknown_check(overview) or any(f.IsUnknown for f in overview.Problems)
    # Without a leader, the request for the level could hang.
    return is_unknown and (overview.IsStale or not is_change_disabled(api, UNKNOWN_STATUS))


def _wait_for_evidence(api: ApiClient, overview: Overview) -> Overview:
    """Return the overview. If only evidence is missing, as after an election, wait for a moment."""
    deadline_s = time.monotonic() + _EVIDENCE_WAIT_S
    while True:
        has_error = any(f.Level is Level.ERROR and not f.IsUnknown for f in overview.Problems)
        is_unknown = any(finding.IsUnknown for finding in overview.Problems)
        if has_error or not is_unknown or time.monotonic() >= deadline_s:
            return overview
        time.sleep(_EVIDENCE_POLL_S)
        overview = _fetch_overview(api)


def _has_unknown_check(overview: Overview) -> bool:
    """Return whether a check is unknown. Its finding may be past the end of the list."""
    return any(check.State is StatusCheckState.UNKNOWN for check in overview.Checks)


def _fetch_overview(api: ApiClient) -> Overview:
    """Return the managers' overview. If there is no leader, add the node's own problems."""
    overview_future = _start_in_thread(partial(api.get, "/cluster/overview", Overview))
    get_local_problems: Callable[[], list[Finding] | None] = partial(_fetch_local_problems, api)
    if not wait([overview_future], _SLOW_RESPONSE_S).done:
        diagnosis = _start_in_thread(partial(_fetch_local_problems, api))
        get_local_problems = diagnosis.result
        both_futures: list[Future[Any]] = [overview_future, diagnosis]
        wait(both_futures, return_when=FIRST_COMPLETED)
        is_unresponsive = not overview_future.done() and any(
            f.Reason == MANAGER_SILENT for f in get_local_problems() or ()
        )
        if is_unresponsive and not wait([overview_future], _MANAGER_GRACE_PERIOD_S).done:
            return add_node_problems(_EMPTY_OVERVIEW, get_local_problems() or [])
    try:
        overview = overview_future.result()
    except ErrorResponse as error:
        if error.http_status != HTTPStatus.SERVICE_UNAVAILABLE:
            raise
        local_problems = get_local_problems()
        if not local_problems or not any(f.Level is Level.ERROR for f in local_problems):
            if ErrorReason.NOT_A_MANAGER not in error.reasons:
                raise
            raise SkepError(f"{error.message}\n{_describe_worker(local_problems)}") from error
        print_error(f"skep status: {error.message}")
        return add_node_problems(_EMPTY_OVERVIEW, local_problems)
    if not overview.IsStale:
        return overview
    return add_node_problems(overview, get_local_problems() or [])


def _describe_worker(warnings: list[Finding] | None) -> str:
    if warnings is None:
        return "This worker could not be checked: see `skep doctor`."
    if not warnings:
        return "This worker reports no problems of its own."
    return "\n  ".join(["This worker reports only warnings:", *(f.Message for f in warnings)])


def _shows_details(api: ApiClient, overview: Overview) -> bool:
    """Return whether findings have details, and the cluster's level lets them be printed."""
    if not any(finding.After or finding.TaskID for finding in overview.Problems):
        return False
    try:
        return not FINDING_DETAILS.is_disabled_at(fetch_compatibility_level(api))
    except SkepError:
        return False


def _add_output(api: ApiClient, overview: Overview) -> Overview:
    """Add the tasks' last lines. Unlike the request for the overview, this one is audited."""
    named = [f"{f.TaskID},{f.Reason},{f.Since}" for f in overview.Problems if f.TaskID]
    query = {"output": 1, "finding": named[:MAX_NAMED_FINDINGS]}
    try:
        detailed = api.get("/cluster/overview", Overview, query=query)
    except SkepError as error:
        print_error(f"skep status: cannot read the tasks' last lines: {error.message}")
        return overview
    outputs = {(f.TaskID, f.Reason): f.Output for f in detailed.Problems}
    problems = [replace(f, Output=outputs.get((f.TaskID, f.Reason), [])) for f in overview.Problems]
    return replace(overview, Problems=problems)


def _fetch_local_problems(api: ApiClient) -> list[Finding] | None:
    try:
        return fetch_node_problems(api, should_probe_paths=False)
    except SkepError:
        return None  # the user may lack permission; the managers' response is enough


def _start_in_thread(fetch: Callable[[], T]) -> Future[T]:
    """Call `fetch` in a daemon thread, which unlike an executor does not block process exit."""
    future: Future[T] = Future()

    def run() -> None:
        try:
            future.set_result(fetch())
        except BaseException as error:
            future.set_exception(error)

    Thread(target=copy_context().run, args=(run,), daemon=True).start()
    return future


STATUS = Command(
    description="Show the cluster's problems and the changes in progress, each with the command to "
    "run next. A service's problem also has the change that came just before it, and its task's "
    "last lines. Without a leader, and on a worker, it shows the problems that the node "
    "sees.\n\n"
    "Exit with 1 if there is an error, or if a check is still unknown after five seconds; "
    "otherwise with 3 if a change waits for your decision.",
    examples=("skep status", "skep status -q --strict", "skep status --format json"),
    add_arguments=_add_arguments,
    run=_show_status,
)
