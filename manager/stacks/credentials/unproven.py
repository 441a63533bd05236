"""Find the credentials that a rollback keeps although they have failed or are still untested."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from msgspec import Struct

from manager.orchestrator.core.kept_variables import list_differing_variables
from manager.secrets.core.variables import join_variable_names
from manager.stacks.core.remarks import Remark
from manager.state.core.secret_references import references_any
from manager.state.core.transaction import Transaction
from manager.state.objects.rollout import RolloutState
from manager.state.objects.secret import Secret
from manager.state.objects.stack import StackRevision
from manager.state.queries.rollouts import active_rollout, stable_service
from manager.state.queries.secret_versions import (
    find_newest_versions,
    get_current_since_ns,
    get_original_name,
)
from manager.state.queries.stacks import find_latest, list_revisions, list_services
from skep.api.types.deploys.contents import Cause
from skep.api.types.deploys.hazards import HazardKind
from skep.api.types.deploys.stacks import DeployState, WatchState


class UnprovenVersion(Struct, frozen=True):
    """A secret's newest version, which a service has gone back from or still tests in a canary."""

    service_name: str
    secret: Secret
    is_in_canary: bool


def iter_unproven_versions(tx: Transaction, stack: str) -> Iterator[UnprovenVersion]:
    """Yield the rotated secrets that the stable tasks of a stack's services do not have."""
    for service in (s for s in list_services(tx, stack) if s.job is None):
        stable, rollout = service, active_rollout(tx, service.id)
        if rollout is not None and rollout.state is not RolloutState.BAKING:
            stable = stable_service(tx, service, rollout)
        for newest in find_newest_versions(tx, stable.spec.TaskTemplate).values():
            # A deploy does not offer its new version to the services of other stacks.
            if (
                isinstance(newest, Secret)
                and newest.records
                and newest.records[-1].cause is not Cause.STACK_DEPLOY
            ):
                is_in_canary = references_any(service.spec.TaskTemplate, {newest.id})
                yield UnprovenVersion(service.spec.Name, newest, is_in_canary)


def iter_rotation_hazards(tx: Transaction, unproven: Iterable[UnprovenVersion]) -> Iterator[Remark]:
    """Yield a blocking hazard for each unproven version that a rollback has written."""
    for version in unproven:
        service, secret = tx.services.find(name=version.service_name), version.secret.spec.Name
        if service is not None and references_any(service.spec.TaskTemplate, {version.secret.id}):
            newest = f"the newest version of secret {secret}"
            message = (
                f"it was rolled back from {newest}, but would get that version again without a "
                "canary"
            )
            if version.is_in_canary:
                message = f"only its canary has {newest}, but all its tasks would get that version"
            yield Remark.hazard(
                HazardKind.CREDENTIAL,
                f"service {version.service_name}",
                message,
                f"first undo the rotation with `skep secret rollback {secret}`, or add "
                "--keep-secrets if that version works",
            ).as_blocking(message, version.secret.id)


def iter_failed_release_hazards(tx: Transaction, stack: str) -> Iterator[Remark]:
    """Yield a blocking hazard if the latest release has failed in its watch period.

    Call this for a rollback that changes nothing because it keeps the credentials.
    """
    latest = find_latest(tx, stack)
    if latest is not None and latest.watch and latest.watch.state is WatchState.FAILED:
        yield Remark.hazard(
            HazardKind.CREDENTIAL,
            f"stack {stack}",
            f"revision {latest.number} has failed in its watch period, and this rollback "
            "changes nothing: it keeps the newer credentials, which may be the cause",
            "add --restore-secrets if the earlier values are right, or else --keep-secrets",
        ).as_blocking("failed", latest.number)


def describe_kept_credentials(tx: Transaction, revision: StackRevision) -> str:
    """Name the credentials that a watched release has changed and its rollback keeps, or ""."""
    deployed = [r for r in list_revisions(tx, revision.stack) if r.state is DeployState.DEPLOYED]
    previous = next((r for r in reversed(deployed) if r.number < revision.number), None)
    if previous is None:
        return ""
    # Since the watch period began, the baseline has the release's credentials.
    variables = {
        variable
        for name, kept in revision.baseline.services.items()
        if (saved := previous.snapshot.services.get(name))
        for variable in list_differing_variables(saved.spec, kept.spec)
    }
    names = [join_variable_names(sorted(variables))] if variables else []
    names += [
        f"secret {get_original_name(secret)}"
        for content in revision.baseline.contents
        if (secret := tx.secrets.get(content.id))
        and get_current_since_ns(secret) >= revision.meta.created_ns
    ]
    if not names:
        return ""
    return (
        f"its new credentials stay ({', '.join(names)}), so the fault may remain: if they are "
        f"wrong, run `skep stack rollback {revision.stack} --restore-secrets`"
    )
