"""Send a deploy or a rollback, once its hazards are accepted and no other deploy is ahead of it.

A *hazard* is a change that causes downtime or data loss. A *blocking* hazard stops the change until
the user accepts it, with --accept or at a question.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from skep.api.behavior_changes.v0_5 import BLOCKING_HAZARDS
from skep.api.errors import SkepError
from skep.api.reasons.errors import ErrorReason, parse_error_message
from skep.api.types.deploys.hazards import Hazard, describe_stop, list_unaccepted
from skep.api.types.deploys.stacks import (
    StackDeployRequest,
    StackDeployResponse,
    StackPlan,
    StackRollbackPlan,
    StackRollbackRequest,
    StackStatus,
)
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path
from skep.client.connection.node import require_flag_support
from skep.client.deploy.options import ChangeOptions, DeployOptions
from skep.client.exit_codes import ExitCode
from skep.client.output.hazards import print_hazards
from skep.client.output.progress import Progress
from skep.client.output.terminal import ask, can_ask, is_terminal, print_error
from skep.client.waiting import is_transient, wait

_Request = StackDeployRequest | StackRollbackRequest
_MIN_TIMEOUT_S: Final = 0.001


class Sender:
    """Starts one change of a stack.

    accepted:  the hazards of --accept, and those that the user has accepted at a question.
    wait:      the options of the wait, whose timeout lacks the time spent in a queue.
    """

    def __init__(self, api: ApiClient, stack: str, options: ChangeOptions) -> None:
        self.api = api
        self.stack = stack
        self.accepted = [*options.accept]
        self.wait = options.wait
        self._options = options

    def send(
        self, request: _Request, check: Callable[[], None] | None = None
    ) -> StackDeployResponse | ExitCode:
        """Return the response, or the exit code of a failed wait. Errors: SkepError.

        check: runs before each attempt.
        """
        self._check_reachable()
        if request.RestoreSecrets is False:  # a leader of release 0.3.0 would ignore it
            check_plan_keeps_secrets(self._fetch_plan(request))
        require_flag_support(self.api, self._options.flags_since_0_4)
        try:
            return self._send_when_idle(request, check)
        except SkepError as error:
            if not is_transient(error):
                raise
            print_error(
                f"{self.wait.prog}: {error.message}\nIf the {_get_verb(request)} has started, it "
                f"continues: see `skep stack status {self.stack}`."
            )
            return ExitCode.UNKNOWN

    def confirm_hazards(self, plan: StackPlan | StackRollbackPlan) -> None:
        """Ask about each hazard that would stop a plan. Errors: SkepError."""
        hazards = list_stops(plan, self.accepted)
        if hazards and not _has_user():
            raise SkepError(describe_stop(plan.Stack, hazards))
        for hazard in hazards:
            print_hazards([hazard])
            if not ask(f"Accept {hazard.Name}?"):
                raise SkepError(f"stack {plan.Stack} was not changed")
            self.accepted.append(hazard.Name)

    def _check_reachable(self) -> None:
        """Check that a manager and the leader respond before the request is sent.

        If the request itself failed, the client could not tell whether the deploy had started.
        """
        try:
            self.api.call("GET", api_path("stacks", self.stack, "revisions"))
        except ErrorResponse as error:
            if ErrorReason.NO_SUCH_STACK not in error.reasons:
                raise

    def _send_when_idle(
        self, request: _Request, check: Callable[[], None] | None
    ) -> StackDeployResponse | ExitCode:
        """Send a request; under --queue or --replace, wait for a deploy in progress and retry."""
        may_wait = isinstance(self._options, DeployOptions) and self._options.waits_for_turn
        replaces = isinstance(request, StackDeployRequest) and request.Replace
        while True:
            # Fetch the status first, so that a change right after a rejection is not missed.
            old_status = _fetch_status(self.api, self.stack) if may_wait else None
            try:
                if check is not None:
                    check()
                return self._send_confirmed(request)
            except ErrorResponse as error:
                if ErrorReason.DEPLOY_IN_PROGRESS not in error.reasons or not may_wait:
                    raise
                reason = error.message.partition(":")[0]  # without the advice
            started_s = time.monotonic()
            poll = partial(_poll, self.api, self.stack, reason, old_status if replaces else None)
            exit_code = wait(
                self.wait, poll, on_timeout="this deploy has not started, and will not"
            )
            if exit_code is not ExitCode.OK:
                return exit_code
            if self.wait.timeout is not None:
                remaining_s = self.wait.timeout - (time.monotonic() - started_s)
                self.wait = replace(self.wait, timeout=max(remaining_s, _MIN_TIMEOUT_S))

    def _send_confirmed(self, request: _Request) -> StackDeployResponse:
        """Send a request. If hazards stop it, ask a user at a terminal, and send it again."""
        try:
            return self._post(request)
        except ErrorResponse as error:
            if ErrorReason.BLOCKING_HAZARDS not in error.reasons or not _has_user():
                raise
        self.confirm_hazards(self._fetch_plan(request))
        return self._post(request)

    def _post(self, request: _Request) -> StackDeployResponse:
        path = api_path("stacks", self.stack, _get_verb(request))
        return self.api.post(path, StackDeployResponse, body=replace(request, Accept=self.accepted))

    def _fetch_plan(self, request: _Request) -> StackPlan | StackRollbackPlan:
        if isinstance(request, StackDeployRequest):
            return fetch_plan(self.api, request)
        return fetch_rollback_plan(self.api, self.stack, request)


def fetch_plan(api: ApiClient, request: StackDeployRequest) -> StackPlan:
    """Return the plan of a deploy."""
    return api.post(api_path("stacks", request.Spec.Name, "plan"), StackPlan, body=request)


def fetch_rollback_plan(
    api: ApiClient, stack: str, request: StackRollbackRequest
) -> StackRollbackPlan:
    """Return the plan of a rollback. Managers of release 0.3.0 lack this endpoint."""
    return api.post(api_path("stacks", stack, "rollback", "plan"), StackRollbackPlan, body=request)


def check_plan_keeps_secrets(plan: StackPlan | StackRollbackPlan) -> None:
    """Fail if the plan comes from a leader that does not support --keep-secrets."""
    if isinstance(plan, StackPlan) and plan.Defaults is None:
        raise SkepError("--keep-secrets needs release 0.4.0: upgrade the managers first")


def downgrade_busy_error(plan: StackPlan, options: DeployOptions) -> StackPlan:
    """Downgrade a plan's "deploy in progress" error to a warning under --queue or --replace."""
    error = plan.Errors[0] if plan.Errors else ""
    is_busy = ErrorReason.DEPLOY_IN_PROGRESS in parse_error_message(error)
    if not is_busy or not options.waits_for_turn:
        return plan
    reason = error.partition(":")[0]  # without the advice
    warning = (
        f"{reason}: the deploy would wait for that, and its changes may then differ from this plan"
    )
    return replace(plan, Errors=plan.Errors[1:], Warnings=[warning, *plan.Warnings])


def list_stops(plan: StackPlan | StackRollbackPlan, accepted: Sequence[str]) -> Sequence[Hazard]:
    """Return the hazards that would stop a change."""
    is_enforced = plan.Defaults is not None and plan.Defaults.includes(BLOCKING_HAZARDS)
    return list_unaccepted(plan.Hazards, accepted) if is_enforced else ()


def _get_verb(request: _Request) -> str:
    return "deploy" if isinstance(request, StackDeployRequest) else "rollback"


def _poll(
    api: ApiClient, stack: str, reason: str, old_status: StackStatus | None, progress: Progress
) -> ExitCode | None:
    """Return OK once the deploy has ended, or the stack's status differs from `old_status`."""
    status = _fetch_status(api, stack)
    if status is None or status.Revision is None or status.Revision.State.is_final:
        return ExitCode.OK
    progress.update(f"Waiting, because {reason}.")
    return ExitCode.OK if old_status is not None and status != old_status else None


def _fetch_status(api: ApiClient, stack: str) -> StackStatus | None:
    try:
        return api.get(api_path("stacks", stack), StackStatus)
    except ErrorResponse as error:
        if error.http_status != 404:
            raise
        return None


def _has_user() -> bool:
    # A question in a redirected stream would wait unseen.
    return can_ask() and is_terminal(sys.stderr)
