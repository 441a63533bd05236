"""A plan, a deploy and a rollback, each from top to bottom."""

from __future__ import annotations

import sys
from collections.abc import Sequence

from msgspec.structs import replace

from skep.api.behavior_changes.v0_5 import UNCHANGED_OUTAGES
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import SkepError
from skep.api.labels.table.http import HTTP_CERTIFICATE
from skep.api.types.deploys.hazards import HazardKind
from skep.api.types.deploys.stacks import (
    DeployState,
    StackDeployRequest,
    StackDeployResponse,
    StackPlan,
    StackRollbackRequest,
    StackSpec,
    StackStatus,
)
from skep.api.types.networking.gateway import GatewayStatus
from skep.client.connection.api_client import ApiClient, api_path
from skep.client.connection.node import require_flag_support, require_level_support
from skep.client.deploy.comment import CommentDraft
from skep.client.deploy.environment_status import fetch_deployed_stack, format_environment
from skep.client.deploy.follow import describe_serving_release, watch_deploy
from skep.client.deploy.format import (
    format_changes,
    format_plan,
    format_rollback_plan,
    list_stopped_services,
)
from skep.client.deploy.options import DeployOptions, RollbackOptions, WaitOptions
from skep.client.deploy.report import report_notes, report_result, report_stops
from skep.client.deploy.request import PreparedDeploy, prepare_deploy
from skep.client.deploy.send import (
    Sender,
    check_plan_keeps_secrets,
    downgrade_busy_error,
    fetch_plan,
    fetch_rollback_plan,
)
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import print_object
from skep.client.output.terminal import print_lines, print_warnings


def plan_stack(api: ApiClient, options: DeployOptions, comment: CommentDraft) -> StackPlan:
    """Print the changes that a deploy would make. Errors: SkepError if it would be refused."""
    prepared = prepare_deploy(api, options)
    request, loaded = prepared.request, prepared.loaded
    comment.record_request(api, request)
    require_flag_support(api, options.flags_since_0_4)
    if options.fail_on_hazards:
        require_level_support(api, CompatibilityLevel.V0_5, "--fail-on-hazards")

    plan = downgrade_busy_error(fetch_plan(api, request), options)
    if options.restore_secrets is False:
        check_plan_keeps_secrets(plan)

    plan = prepared.builds.describe(plan) if prepared.builds else plan
    plan = comment.result = report_notes(report_result(plan, options, loaded), request, options)
    print_object(options.wait, plan, [plan.ID] if options.wait.quiet else format_plan(plan))
    _reject_errors(f"a deploy of stack {plan.Stack}", plan.Errors)
    report_stops(plan, options.accept, should_fail=options.fail_on_hazards)
    return plan


def deploy_stack(api: ApiClient, options: DeployOptions, comment: CommentDraft) -> ExitCode:
    """Build a stack's images, deploy it, and wait for the result. Errors: SkepError."""
    prepared = prepare_deploy(api, options)
    request = replace(
        prepared.request,
        Deadline=options.deadline_ns,
        PlanID=options.plan_id,
        Message=options.message,
    )
    comment.record_request(api, request)
    sender = Sender(api, request.Spec.Name, options)
    request = _provide_images(sender, options, replace(prepared, request=request), comment)

    # A build or a queue may take long, so a promotion's source is checked before each attempt.
    response = sender.send(request, prepared.promotion.check_source if prepared.promotion else None)
    if isinstance(response, ExitCode):
        return response
    response = report_result(response, options, prepared.loaded, sender.accepted)
    response = comment.result = report_notes(response, request, options)

    closing = _check_unchanged(api, options.wait, request, response) if response.IsUnchanged else []
    exit_code = _follow(sender, response, closing)
    if exit_code is ExitCode.OK:
        print_warnings(_fetch_certificate_errors(api, request.Spec))
    elif exit_code is ExitCode.FAILED and options.replace:  # the stack may go back two releases
        print_lines(
            describe_serving_release(api, sender.stack, after=response.Revision), sys.stderr
        )
    return exit_code


def roll_back_stack(api: ApiClient, options: RollbackOptions) -> ExitCode:
    """Return a stack to an earlier revision, and wait for the result. Errors: SkepError."""
    request = StackRollbackRequest(
        Revision=options.to,
        Deadline=options.deadline_ns,
        RestoreSecrets=options.restore_secrets,
        Message=options.message,
        Immediate=options.now,
        IfLatest=options.if_latest,
    )
    if options.dry_run:
        plan = report_result(fetch_rollback_plan(api, options.stack, request), options)
        print_object(options.wait, plan, [] if options.wait.quiet else format_rollback_plan(plan))
        _reject_errors(f"a rollback of stack {plan.Stack}", plan.Errors)
        report_stops(plan, options.accept)
        return ExitCode.OK

    sender = Sender(api, options.stack, options)
    response = sender.send(request)
    if isinstance(response, ExitCode):
        return response
    response = report_result(response, options, accepted=sender.accepted)
    return _follow(sender, response)


def _reject_errors(change: str, errors: Sequence[str]) -> None:
    if errors:
        raise SkepError("\n  ".join([f"{change} would be refused:", *errors]))


def _provide_images(
    sender: Sender, options: DeployOptions, prepared: PreparedDeploy, comment: CommentDraft
) -> StackDeployRequest:
    """Copy and build the images that the stack lacks, unless the deploy would be refused."""
    request, builds, promotion = prepared.request, prepared.builds, prepared.promotion
    if builds is None:
        return request
    from skep.client.deploy.builds import build_images, check_plan  # noqa: PLC0415 - slow to import

    if promotion is not None and promotion.copies:
        check_plan(sender, options, request, builds)
        promotion.copy_images()
    return build_images(sender, options, request, builds, comment) if builds.pending else request


def _follow(sender: Sender, response: StackDeployResponse, closing: Sequence[str] = ()) -> ExitCode:
    """Print the changes that have started, and wait for their result.

    closing: further lines about a stack that has no changes.
    """
    stack, wait = sender.stack, sender.wait
    if response.IsUnchanged:
        lines = [
            f"Stack {stack} has no changes, and stays at revision {response.Revision}.",
            *closing,
        ]
    else:
        action = "Undoing" if response.IsAborted else "Deploying"
        lines = [
            *format_changes(response.Changes, response.Defaults),
            f"{action} revision {response.Revision} of stack {stack}.",
        ]
    # With --until-stable, a repeated deploy of a release that is still watched waits too.
    if (response.IsUnchanged and not wait.until_stable) or wait.detach:
        print_object(wait, response, [] if wait.quiet else lines)
        return ExitCode.OK
    if wait.prints_text:
        print_lines(lines)
    goal = DeployState.ROLLED_BACK if response.IsAborted else DeployState.DEPLOYED
    return watch_deploy(sender.api, wait, stack, response.Revision, goal)


def _check_unchanged(
    api: ApiClient,
    wait: WaitOptions,
    request: StackDeployRequest,
    response: StackDeployResponse,
) -> list[str]:
    """Check a stack that its deploy has not changed; return the lines about its environment."""
    stack = request.Spec.Name
    if not wait.detach:
        _require_running(api, stack, response)
    if request.Environment is None or wait.until_stable:  # that wait ends with these lines
        return []
    status = fetch_deployed_stack(api, stack, response.Revision)
    return [*format_environment(status)] if status else []


def _require_running(api: ApiClient, stack: str, response: StackDeployResponse) -> None:
    """Fail if a service is down, since a deploy without changes has waited for none."""
    # The hazard tells an outage from a command that has completed, which has no task either.
    at_risk = {hazard.Object for hazard in response.Hazards if hazard.Kind == HazardKind.DOWNTIME}
    if not at_risk or not response.Defaults.includes(UNCHANGED_OUTAGES):
        return
    stopped = list_stopped_services(api.get(api_path("stacks", stack), StackStatus))
    if names := [name for name in stopped if f"service {name}" in at_risk]:
        raise SkepError(
            f"stack {stack} has no changes, but no task of {', '.join(names)} runs: "
            "`skep status` shows the cause"
        )


def _fetch_certificate_errors(api: ApiClient, spec: StackSpec) -> list[str]:
    """Return the failed orders of a stack's certificates, for which its deploy does not wait."""
    names = {service.Name for service in spec.Services if HTTP_CERTIFICATE.name in service.Labels}
    if not names:
        return []
    try:
        routes = api.get("/cluster/gateway", GatewayStatus).Routes
    except SkepError as error:  # the deploy has succeeded anyway
        return [f"cannot check the stack's certificates: {error.message}"]
    errors = (route.CertificateError for route in routes if route.Service in names)
    return [f"{error}. See `skep gateway status`." for error in dict.fromkeys(errors) if error]
