"""Create a service: validate its spec, check its image and references, and store it."""

from __future__ import annotations

from msgspec.structs import replace

from manager.allocator.core.ports import list_address_warnings, list_ingress_warnings
from manager.autoscale.core.count import describe_ignored_count
from manager.gateway.core.certificate_admission import check_certificate
from manager.gateway.core.older_nodes import admit_for_older_nodes
from manager.gateway.core.option_admission import admit_guards
from manager.orchestrator.claims.core.admission import list_create_warnings
from manager.orchestrator.claims.core.passwords import reject_former_passwords
from manager.orchestrator.core.cron_schedule import parse_schedule
from manager.orchestrator.core.dependencies import check_cycles
from manager.orchestrator.core.spec_versions import keep_count
from manager.secrets.core.expiry import describe_expired_references
from manager.secrets.core.revocations import (
    reject_revoked_variables,
)
from manager.services.core.backup_admission import review_service_backups
from manager.services.core.job_attempts import limit_scheduled_attempts
from manager.services.core.services import check_service_spec
from manager.services.core.standby_admission import review_service_copies
from manager.services.preauthorization import admit_image
from manager.services.references import (
    authorize_secret_use,
    check_ports,
    check_references,
    list_mount_type_warnings,
    resolve_networks,
)
from manager.state.core.service_spec import normalize_spec
from manager.state.core.transaction import Transaction
from manager.state.objects.service import JobRun, Service
from manager.state.queries.compatibility import get_level, is_change_disabled
from manager.state.queries.revisions import record_revision
from manager.state.queries.secret_versions import describe_older_versions
from manager.trust.admission import ImageChange, TrustEnv
from skep.api.access.ownership import choose_owner
from skep.api.access.principal import SYSTEM, Principal
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.behavior_changes.v0_5 import SCHEDULED_ATTEMPTS
from skep.api.ids import new_object_id
from skep.api.labels.backups import list_backup_labels
from skep.api.labels.check import normalize_labels
from skep.api.labels.table.services import CLEANS_DATA
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import ServiceCreateResponse, ServiceSpec

_GENERATED_NAME_ID_LENGTH = 10


async def create_service(
    env: TrustEnv, spec: ServiceSpec, registry_auth: str = "", principal: Principal = SYSTEM
) -> ServiceCreateResponse:
    """Store a new service, whose tasks the orchestrator then creates.

    If the spec has no name, one is generated from the service id.

    registry_auth:  registry credentials, encoded as in the X-Registry-Auth header.
    principal:      the user to record in the service's revision history.
    Errors:  InvalidArgument, ServiceExists, ReferencesMissing, PublishedPortTaken, NoSuchNetwork,
             UntrustedImage.
    """
    service_id = new_object_id()
    sent = spec = normalize_labels(spec)
    spec = normalize_spec(
        replace(spec, Name=spec.Name or f"service-{service_id[:_GENERATED_NAME_ID_LENGTH]}")
    )
    if not is_change_disabled(env.store.view(), SCHEDULED_ATTEMPTS):
        spec = limit_scheduled_attempts(spec)
    warnings = check_service_spec(
        spec, nodes=env.store.view().nodes, level=get_level(env.store.view())
    )
    authorize_secret_use(env, spec)
    image = await admit_image(env, ImageChange(spec, registry_auth))
    spec = image.pin(spec)

    def change(tx: Transaction) -> list[str]:
        admission_warnings = add_service(tx, service_id, spec, registry_auth, principal.author)
        stored = tx.services.require(service_id).spec
        stack = stored.Labels.get(NAMESPACE_LABEL, "")
        if env.rights is UNRESTRICTED:  # for other users, admission first chooses the owner
            reject_revoked_variables(tx, stack, stored)
        if env.rights is UNRESTRICTED or env.rights.allows("create", "service", stack):
            reject_former_passwords(tx, None, tx.services.require(service_id))
        return [
            *admission_warnings,
            *list_create_warnings(tx, tx.services.require(service_id)),
            *review_service_backups(tx, None, stored, _predict_backup_owner(env, stored)),
            *review_service_copies(tx, None, stored),
            *image.record(tx, service_id),
            *describe_ignored_count(sent, stored),
        ]

    warnings += await env.store.update(change)
    return ServiceCreateResponse(ID=service_id, Warnings=warnings or None)


def _predict_backup_owner(env: TrustEnv, spec: ServiceSpec) -> str:
    """Return the owner that admission will give a restricted user's service with backup labels."""
    if env.rights is UNRESTRICTED or not list_backup_labels(spec):
        return ""
    return choose_owner(env.rights, "service", spec.Name, spec.Labels.get(NAMESPACE_LABEL, ""))


def add_service(
    tx: Transaction, service_id: str, spec: ServiceSpec, registry_auth: str, author: str
) -> list[str]:
    """Admit and create a service with a valid, normalized spec; return warnings.

    Errors:  as `create_service`.
    """
    resolved = keep_count(None, resolve_networks(tx, spec))
    check_references(tx, resolved)
    check_ports(tx, resolved, service_id)
    warnings = check_certificate(tx, resolved, None) + admit_for_older_nodes(tx, resolved)
    is_job = resolved.Mode.ReplicatedJob is not None or resolved.Mode.GlobalJob is not None
    is_waiting = parse_schedule(resolved) is not None or CLEANS_DATA.read(resolved.Labels)
    job = JobRun(started_ns=tx.now_ns, is_waiting=is_waiting) if is_job else None
    service = tx.services.create(
        Service(id=service_id, spec=resolved, registry_auth=registry_auth, job=job)
    )
    check_cycles(tx, service)
    record_revision(tx, None, service, author)
    warnings += describe_older_versions(tx, resolved.TaskTemplate)
    warnings += describe_expired_references(tx, resolved.TaskTemplate)
    warnings += list_mount_type_warnings(tx, resolved.TaskTemplate)
    warnings += admit_guards(tx, service, None)
    warnings += list_ingress_warnings(resolved, tx.networks)
    return [*warnings, *list_address_warnings(resolved, tx.nodes)]
