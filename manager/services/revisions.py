"""List and compare a service's revisions, roll back to a revision, and retry an aborted rollout."""

from __future__ import annotations

from msgspec.structs import replace

from manager.gateway.core.certificate_admission import check_certificate
from manager.orchestrator.claims.core.passwords import reject_former_passwords
from manager.orchestrator.core.immediate import make_immediate
from manager.orchestrator.core.kept_secrets import (
    describe_kept_secrets,
    keeps_secrets,
    with_current_secrets,
)
from manager.orchestrator.core.kept_variables import with_current_variables
from manager.orchestrator.core.kept_versions import reject_other_version
from manager.orchestrator.core.spec_versions import with_new_spec
from manager.rollouts.core.admission import admit_rollout
from manager.rollouts.core.changes import record_service_change, supersede_rollout
from manager.rollouts.env import RolloutsEnv
from manager.rollouts.operations import StaleRollout, inspect_rollout, resolve_rollout
from manager.secrets.core.password_rotation import check_member_secret
from manager.secrets.core.revocations import (
    reject_revoked_variables,
)
from manager.services.core.spec_diff import diff_revisions
from manager.services.preauthorization import admit_image
from manager.services.references import check_image_exists, check_ports, check_references
from manager.services.update import (
    build_rollback_response,
    find_current_service,
    manual_rollback_status,
)
from manager.state.core.query import View
from manager.state.core.secret_references import replace_version_ids
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.rollout import Rollout, RolloutState
from manager.state.objects.service import Revision, Service
from manager.state.queries.releases import find_release
from manager.state.queries.revisions import record_revision, revisions_of
from manager.state.queries.rollouts import (
    active_rollout,
    merge_revision_labels,
    service_at_revision,
)
from manager.state.queries.secret_versions import find_newest_versions
from manager.state.refs import resolve_service
from manager.trust.admission import ImageAdmission, ImageChange, TrustEnv
from manager.upgrades.core.features import IMMEDIATE_ROLLBACKS, FeatureUnavailable
from skep.api.access.principal import Principal
from skep.api.errors import Conflict, NotFound
from skep.api.types.deploys.revisions import RevisionDiff, ServiceRevision
from skep.api.types.deploys.rollouts import RolloutStatus
from skep.api.types.services import ServiceUpdateResponse
from skep.process.times import to_api_time


class NoSuchRevision(NotFound):
    """The service has no such revision, or it was deleted."""

    def __init__(self, name: str, number: int) -> None:
        super().__init__(
            f"service {name} has no revision {number}: see skep service history {name}"
        )


async def list_revisions(env: TrustEnv, ref: str) -> list[ServiceRevision]:
    """Return the revisions of a service, newest first. Errors: NoSuchService."""
    view = env.store.view()
    service = resolve_service(view.services, ref)
    revisions = revisions_of(view, service.id)
    if not revisions:  # a service from release 0.1.0; its next update saves this as revision 1
        created_at = to_api_time(service.meta.updated_ns)
        return [
            ServiceRevision(
                Number=1, CreatedAt=created_at, Author="", IsCurrent=True, Spec=service.spec
            )
        ]
    return [
        ServiceRevision(
            Number=revision.number,
            CreatedAt=to_api_time(revision.meta.created_ns),
            Author=revision.author,
            IsCurrent=revision is revisions[-1],
            Spec=revision.spec,
            Release=find_release(view, service, revision.number),
        )
        for revision in reversed(revisions)
    ]


async def roll_back_to_revision(
    env: TrustEnv,
    ref: str,
    number: int,
    principal: Principal,
    restores_secrets: bool | None = None,
    *,
    is_immediate: bool = False,
) -> ServiceUpdateResponse:
    """Roll a service back to an earlier revision, following its rollback config.

    The replica count and the service's labels, other than task labels, are preserved.
    restores_secrets: whether to restore the revision's secret versions; None for the default.
    is_immediate: replace all tasks at once, skipping update delays and connection draining.
    Errors:  NoSuchService, NoSuchRevision, ReferencesMissing, PublishedPortTaken, UntrustedImage,
             FailedPrecondition.
    """
    image = await admit_revision(env, await find_current_service(env, ref), number)
    return await env.store.update(
        lambda tx: apply_rollback(
            tx, ref, number, image, principal.author, restores_secrets, is_immediate=is_immediate
        )
    )


def apply_rollback(
    tx: Transaction,
    ref: str,
    number: int,
    image: ImageAdmission,
    author: str,
    restores_secrets: bool | None = None,
    *,
    is_immediate: bool = False,
) -> ServiceUpdateResponse:
    """Write the changes of `roll_back_to_revision`, which a plan makes in a dry run."""
    service = resolve_service(tx.services, ref)
    keeps_current_secrets = (
        keeps_secrets(tx, service) if restores_secrets is None else not restores_secrets
    )
    updated = replace(
        with_revision_spec(tx, service, number, image, keep_current_secrets=keeps_current_secrets),
        update_status=manual_rollback_status(tx.now_ns),
    )
    reject_other_version(tx, service, updated.spec)
    if keeps_current_secrets:
        reject_former_passwords(tx, service, updated)
    if is_immediate:
        if tx.schema < IMMEDIATE_ROLLBACKS.schema:
            raise FeatureUnavailable(IMMEDIATE_ROLLBACKS)
        updated = make_immediate(updated)
    rollout = active_rollout(tx, service.id)
    if rollout is not None and service.spec == updated.spec:
        return ServiceUpdateResponse()  # already in progress
    secret_warnings = describe_kept_secrets(
        tx, _get_revision(tx, service, number).spec, updated.spec
    )
    updated = tx.services.update(updated)
    record_revision(tx, service, updated, author)
    if rollout is not None:
        supersede_rollout(tx, updated, rollout)
    return build_rollback_response(
        tx, service.id, [*secret_warnings, *image.record(tx, service.id)]
    )


async def admit_revision(env: TrustEnv, service: Service, number: int) -> ImageAdmission:
    """Check a revision's image against the trust policy. Errors: NoSuchRevision, UntrustedImage."""
    revision = _get_revision(env.store.view(), service, number)
    spec = service_at_revision(service, revision).spec
    return await admit_image(env, ImageChange(spec, revision.registry_auth, service))


def _get_revision(view: View | Transaction, service: Service, number: int) -> Revision:
    for revision in revisions_of(view, service.id):
        if revision.number == number:
            return revision
    raise NoSuchRevision(service.spec.Name, number)


def with_revision_spec(
    tx: Transaction,
    service: Service,
    number: int,
    image: ImageAdmission,
    *,
    use_latest_secrets: bool = False,
    keep_current_secrets: bool = False,
) -> Service:
    """Return the service with the task template and endpoint spec of a revision.

    use_latest_secrets: use the newest versions of the revision's secrets and configs.
    keep_current_secrets: keep the service's current secrets; configs are still restored.
    Errors:  NoSuchRevision, ReferencesMissing, PublishedPortTaken.
    """
    revision = _get_revision(tx, service, number)
    template = image.pin(revision.spec).TaskTemplate
    if use_latest_secrets:
        newest = find_newest_versions(tx, template)
        template = replace_version_ids(template, {old_id: new.id for old_id, new in newest.items()})
    spec = replace(
        service.spec,
        TaskTemplate=template,
        EndpointSpec=revision.spec.EndpointSpec,
        Labels=merge_revision_labels(service, revision),
    )
    if keep_current_secrets:
        spec = with_current_variables(tx, service, with_current_secrets(tx, service, spec))
    elif use_latest_secrets:
        spec = with_current_variables(tx, service, spec, has_served=False)
    check_image_exists(tx, service, spec)
    check_references(tx, spec)
    check_member_secret(tx, service.spec, spec)
    reject_revoked_variables(tx, get_owner(service), spec, service.spec)
    check_ports(tx, spec, service.id)
    check_certificate(tx, spec, service)
    return replace(with_new_spec(service, spec, tx.now_ns), registry_auth=revision.registry_auth)


def compare_service_revisions(env: TrustEnv, ref: str, old: int, new: int) -> RevisionDiff:
    """Compare two revisions of a service. Errors: NotFound."""
    view = env.store.view()
    service = resolve_service(view.services, ref)
    name = service.spec.Name
    revisions = {r.number: {name: r.spec} for r in revisions_of(view, service.id)}
    return diff_revisions(f"service {name}", revisions, old, new)


async def retry_rollout(env: RolloutsEnv, ref: str, principal: Principal) -> RolloutStatus:
    """Restart the last aborted rollout from its first step.

    Errors:  NoSuchService, NoRollout, NothingToRetry, InvalidSpec, UntrustedImage; any error of
             `with_revision_spec`.
    """

    def resolve_aborted(tx: Transaction) -> tuple[Service, Rollout]:
        rollout = resolve_rollout(tx, ref)
        if rollout.state is not RolloutState.ABORTED:
            raise NothingToRetry(rollout.state)
        return tx.services.require(rollout.id), rollout

    current, aborted = await env.store.update(resolve_aborted)
    image = await admit_revision(env, current, aborted.canary)

    def change(tx: Transaction) -> None:
        service, rollout = resolve_aborted(tx)
        if rollout.canary != aborted.canary:
            raise StaleRollout("revision", aborted.canary, rollout.canary)
        updated = with_revision_spec(tx, service, rollout.canary, image, use_latest_secrets=True)
        stored = tx.services.update(updated)
        record_service_change(tx, service, stored, principal.author)
        # The service may since have gained a port or a network that the old revision lacks.
        admit_rollout(tx, stored, rollout)
        image.record(tx, service.id)

    await env.store.update(change)
    return inspect_rollout(env, ref)


class NothingToRetry(Conflict):
    """Only an aborted rollout can be retried."""

    def __init__(self, state: RolloutState) -> None:
        super().__init__(f"cannot retry a rollout that is {state}")
