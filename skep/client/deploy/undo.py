"""Choose the change that `skep rollback` undoes: the stack's newest.

It is `skep stack rollback`, except in the states in which that would undo the wrong change.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from functools import partial

from msgspec.structs import replace

from skep.api.behavior_changes.v0_4 import SECOND_ROLLBACK
from skep.api.behavior_changes.v0_5 import BLOCKING_HAZARDS, HURRIED_ROLLBACKS
from skep.api.errors import Conflict
from skep.api.types.deploys.contents import RotationState, RotationStatus, VersionUse
from skep.api.types.deploys.rollouts import RolloutStatus
from skep.api.types.deploys.stacks import DeployState, StackHistoryEntry, StackStatus
from skep.client.connection.api_client import ApiClient, api_path
from skep.client.connection.objects import fetch_if_allowed
from skep.client.deploy.flow import roll_back_stack
from skep.client.deploy.follow import describe_serving_release, watch_deploy
from skep.client.deploy.options import RollbackOptions
from skep.client.exit_codes import ExitCode
from skep.client.output.formats import print_object
from skep.client.output.progress import Progress
from skep.client.output.terminal import print_lines, print_warning
from skep.client.waiting import wait

_UNDONE_STATES = (RotationState.ROLLING_BACK, RotationState.ROLLED_BACK)


def undo_newest_change(api: ApiClient, stack: StackStatus, options: RollbackOptions) -> ExitCode:
    """Undo a deploy, a rollout or a release, or join a rollback in progress. Errors: SkepError."""
    revision = stack.Revision
    options = replace(options, if_latest=revision.Number if revision and not options.to else 0)
    if revision is not None and not revision.State.is_final:
        can_hurry = options.now and stack.Defaults.includes(HURRIED_ROLLBACKS)
        is_hurried = can_hurry and revision.State is DeployState.DEPLOYING and not options.dry_run
        if revision.restored_number and not options.to and not is_hurried:
            return _name_release(api, options, _join_rollback(api, options, stack, revision))
        return _name_release(api, options, roll_back_stack(api, options))
    if not options.to:
        if rollouts := fetch_rollouts(api, stack):
            return _abort_rollouts(api, options, rollouts)
        if revision is not None:
            _check_last_result(stack, revision)
    # With newer defaults, the manager's blocking hazard stops this rollback.
    if options.restore_secrets is None and not stack.Defaults.includes(BLOCKING_HAZARDS):
        _reject_failed_rotations(api, stack)
    return _name_release(api, options, roll_back_stack(api, options))


def fetch_rollouts(api: ApiClient, stack: StackStatus) -> list[RolloutStatus]:
    """Return a stack's rollouts in progress, with the checks that only the leader knows."""
    names = {service.Name for service in stack.Services}
    names &= {rollout.Service for rollout in api.get("/cluster/rollouts", list[RolloutStatus])}
    return [api.get(api_path("services", name, "rollout"), RolloutStatus) for name in sorted(names)]


def _name_release(api: ApiClient, options: RollbackOptions, exit_code: ExitCode) -> ExitCode:
    """Print the release at which a successful rollback has ended, and return the exit code."""
    if exit_code or options.dry_run or options.wait.detach or not options.wait.prints_text:
        return exit_code
    print_lines(describe_serving_release(api, options.stack))
    return exit_code


def _join_rollback(
    api: ApiClient, options: RollbackOptions, stack: StackStatus, revision: StackHistoryEntry
) -> ExitCode:
    """Wait for a rollback in progress. Undoing it would bring the bad release back."""
    if options.dry_run or options.wait.detach or not options.wait.format:
        line = f"The {revision.Summary} of stack {stack.Name} is already in progress."
        print_object(options.wait, stack, [] if options.wait.quiet else [line])
    if options.dry_run:
        return ExitCode.OK
    if options.now or options.message or options.restore_secrets is not None:
        print_warning("the rollback continues with the flags that it was started with")
    return (
        ExitCode.OK
        if options.wait.detach
        else watch_deploy(api, options.wait, stack.Name, revision.Number)
    )


def _check_last_result(stack: StackStatus, revision: StackHistoryEntry) -> None:
    """Reject a rollback that would end at the release that the previous rollback tried to leave."""
    advice = f"choose a revision from `skep stack history {stack.Name}` with --to"
    if not revision.restored_number:
        if revision.State is DeployState.ROLLED_BACK:
            print_warning(
                f"revision {revision.Number} is already rolled back, so the serving release "
                f"stays. To go further back, {advice}"
            )
    elif revision.State is not DeployState.DEPLOYED:
        raise Conflict(f"the {revision.Summary} did not succeed ({revision.Reason}): {advice}")
    elif not stack.Defaults.includes(SECOND_ROLLBACK):
        raise Conflict(
            f"with the defaults {stack.Defaults}, a second rollback would undo the first: {advice}"
        )


def _reject_failed_rotations(api: ApiClient, stack: StackStatus) -> None:
    """Refuse to give a service, without a canary, a secret's version that it has gone back from."""
    services = {service.Name for service in stack.Services}
    for name in _list_rotated(api, "secret", services, "service"):
        rotation = fetch_if_allowed(api, api_path("secrets", name, "rotation"), RotationStatus)
        for service in rotation.Services if rotation else ():
            if service.Service in services and service.State in _UNDONE_STATES:
                raise Conflict(
                    f"{service.Service} was rolled back from the newest version of secret {name}, "
                    "and a rollback of the code may give it that version again\n"
                    f"First undo the rotation with `skep secret rollback {name}`, or add "
                    "--keep-secrets if that version works."
                )


def _abort_rollouts(
    api: ApiClient, options: RollbackOptions, rollouts: Sequence[RolloutStatus]
) -> ExitCode:
    """Abort the rollouts that a rotation or an update of a service has started."""
    names = [rollout.Service for rollout in rollouts]
    rotated = {kind: _list_rotated(api, kind, names, "stable") for kind in ("secret", "config")}
    if rotated["secret"] and options.restore_secrets is False:
        raise Conflict(
            f"the newest change is the rotation of {', '.join(rotated['secret'])}, which "
            "--keep-secrets would keep. To roll the code back, choose a revision with --to"
        )
    for rollout in rollouts:
        status, line = rollout, f"A rollback would abort the rollout of {rollout.Service}."
        if not options.dry_run:
            path = api_path("services", rollout.Service, "rollout", "abort")
            status = api.post(path, RolloutStatus, query={"revision": rollout.NewRevision})
            line = f"{status.Service}: {status.Message}"
        print_object(options.wait, status, [] if options.wait.quiet else [line])
    for kind, rotated_names in rotated.items():
        for name in rotated_names:
            print_warning(
                f"the {kind} {name} keeps its new version, also in the other services that use "
                f"it: `skep {kind} rollback {name}` rolls it back everywhere"
            )
    if options.dry_run or options.wait.detach:
        return ExitCode.OK
    return wait(
        options.wait, partial(_poll_aborts, api, names), on_timeout="the rollback continues"
    )


def _list_rotated(api: ApiClient, kind: str, services: Collection[str], use: str) -> list[str]:
    """Return the secrets or configs of which the services have an older version in this use."""
    uses = fetch_if_allowed(api, f"/cluster/{kind}s/usage", list[VersionUse]) or ()
    return sorted(
        {u.Name for u in uses if u.Service in services and u.Use == use and not u.IsCurrent}
    )


def _poll_aborts(api: ApiClient, names: Sequence[str], progress: Progress) -> ExitCode | None:
    """Return OK once the new tasks are gone. A global service replaces them in batches."""
    rollouts = [api.get(api_path("services", name, "rollout"), RolloutStatus) for name in names]
    pending = [r for r in rollouts if r.IsStale or (r.State == "aborted" and r.NewTasks)]
    progress.update(*(f"{r.Service}: {r.NewTasks} new tasks still run" for r in pending))
    return None if pending else ExitCode.OK
