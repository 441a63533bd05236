"""Find the credentials that a rollback keeps although a rotation or release with them failed."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from manager.orchestrator.core.kept_variables import list_differing_variables
from manager.secrets.core.variables import join_variable_names
from manager.state.core.secret_references import references_any
from manager.state.core.transaction import Transaction
from manager.state.objects.secret import Secret
from manager.state.objects.stack import StackRevision
from manager.state.queries.secret_versions import (
    find_newest_versions,
    get_current_since_ns,
    get_original_name,
)
from manager.state.queries.stacks import find_latest, list_revisions, list_services
from skep.api.types.contents import Cause
from skep.api.types.hazards import Hazard, HazardKind
from skep.api.types.stacks import DeployState, WatchState


def list_rejected_versions(tx: Transaction, stack: str) -> list[tuple[str, Secret]]:
    """Return the name of each service that has gone back from a rotation, with its new version."""
    return [
        (service.spec.Name, newest)
        for service in list_services(tx, stack)
        for newest in find_newest_versions(tx, service.spec.TaskTemplate).values()
        if service.job is None and isinstance(newest, Secret)
        # A deploy does not offer its new version to the services of other stacks.
        if newest.records and newest.records[-1].cause is not Cause.STACK_DEPLOY
    ]


def iter_rotation_hazards(
    tx: Transaction, rejected: Iterable[tuple[str, Secret]]
) -> Iterator[Hazard]:
    """Yield a blocking hazard for each rejected version that a rollback has written."""
    for name, version in rejected:
        service, secret = tx.services.find(name=name), version.spec.Name
        if service is not None and references_any(service.spec.TaskTemplate, {version.id}):
            yield Hazard(
                Kind=HazardKind.CREDENTIAL.value,
                Object=f"service {name}",
                Message=f"it has gone back from the newest version of secret {secret}, and gets "
                "that version again without a canary",
                Remedy=f"first undo the rotation with `skep secret rollback {secret}`, or add "
                "--keep-secrets if that version works",
            ).as_blocking("rejected", version.id)


def iter_failed_release_hazards(tx: Transaction, stack: str) -> Iterator[Hazard]:
    """Yield a blocking hazard if the latest release has failed in its watch period.

    Call this for a rollback that changes nothing because it keeps the credentials.
    """
    latest = find_latest(tx, stack)
    if latest is not None and latest.watch and latest.watch.state is WatchState.FAILED:
        yield Hazard(
            Kind=HazardKind.CREDENTIAL.value,
            Object=f"stack {stack}",
            Message=f"revision {latest.number} has failed in its watch period, and this rollback "
            "changes nothing: it keeps the newer credentials, which may be the cause",
            Remedy="add --restore-secrets if the earlier values are right, or else --keep-secrets",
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
