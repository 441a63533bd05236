"""Update a service, or roll back its last update."""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum

from msgspec.structs import replace

from manager.allocator.core.ports import list_address_warnings, list_ingress_warnings
from manager.allocator.core.vips import is_on_ingress
from manager.autoscale.core.count import (
    is_replicas_only_change,
    resolve_replica_count,
    without_replica_count,
)
from manager.gateway.core.admission import admit_route_change
from manager.gateway.core.certificate_admission import check_certificate
from manager.gateway.core.older_nodes import admit_for_older_nodes
from manager.gateway.core.option_admission import (
    admit_guards,
    describe_hazards,
    list_guard_hazards,
    list_port_hazards,
)
from manager.gateway.core.warnings import (
    iter_canary_weight_warnings,
    iter_gateway_warnings,
    iter_outage_warnings,
)
from manager.orchestrator.claims.core.admission import list_update_warnings
from manager.orchestrator.claims.core.passwords import reject_former_passwords
from manager.orchestrator.core.blocked_update import explain_blocked_update
from manager.orchestrator.core.dependencies import check_cycles
from manager.orchestrator.core.job_overlap import run_if_forced
from manager.orchestrator.core.kept_secrets import (
    describe_kept_secrets,
    find_rollback_spec,
    keeps_secrets,
)
from manager.orchestrator.core.kept_versions import reject_other_version
from manager.orchestrator.core.overlap import (
    check_overlap,
    keep_unset_order,
)
from manager.orchestrator.core.spec_versions import (
    keep_count,
    next_job_run,
    next_spec_version,
    with_new_spec,
)
from manager.orchestrator.groups.core.scaling import check_end_is_meant
from manager.reporting.finding import join_escaped_names
from manager.rollouts.collector import RolloutCollector
from manager.rollouts.core.admission import admit_rollout
from manager.rollouts.core.changes import abort, record_service_change
from manager.rollouts.env import RolloutsEnv
from manager.routing.env import ClusterEnv
from manager.secrets.core.expiry import describe_expired_references
from manager.secrets.core.password_rotation import check_member_secret
from manager.secrets.core.revocations import (
    reject_revoked_variables,
)
from manager.services.core.backup_admission import review_service_backups
from manager.services.core.job_attempts import limit_scheduled_attempts
from manager.services.core.services import check_service_spec
from manager.services.core.spec_diff import is_same_release
from manager.services.core.standby_admission import review_service_copies
from manager.services.preauthorization import admit_image, authorize_redacted_update
from manager.services.references import (
    authorize_secret_use,
    check_image_exists,
    check_ports,
    check_references,
    list_mount_type_warnings,
    resolve_networks,
)
from manager.state.core.secret_references import clear_version_ids
from manager.state.core.service_spec import normalize_spec
from manager.state.core.tables import SERVICES
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.queries.compatibility import get_level, is_change_disabled
from manager.state.queries.database_versions import check_not_upgrading
from manager.state.queries.lost_labels import find_lost_labels, get_deployed_snapshot
from manager.state.queries.replication import has_group
from manager.state.queries.revisions import record_revision
from manager.state.queries.rollouts import active_rollout
from manager.state.queries.secret_versions import describe_older_versions
from manager.state.queries.stacks import has_stack_default
from manager.state.refs import resolve_service
from manager.state.versions import effective_version
from manager.trust.admission import ImageChange
from skep.api.access.principal import SYSTEM, Principal
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.behavior_changes.v0_4 import SAFE_UPDATES
from skep.api.behavior_changes.v0_5 import SCHEDULED_ATTEMPTS
from skep.api.behavior_changes.v0_6 import SCALING_DURING_UPDATES
from skep.api.cluster_errors import (
    ModeChange,
    NoPreviousSpec,
    OldNetworksChange,
    ServiceRename,
    StaleVersion,
)
from skep.api.labels.check import normalize_labels
from skep.api.labels.http_options import list_guards
from skep.api.labels.table.rollouts import AUTO_ROLLBACK, ROLLOUT_STRATEGY, Strategy
from skep.api.labels.tasks import has_same_tasks
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import (
    ServiceMode,
    ServiceSpec,
    ServiceUpdateResponse,
    UpdateState,
    UpdateStatus,
)
from skep.process.times import to_api_time


class AuthSource(StrEnum):
    """`registryAuthFrom`: which stored credentials to use if an update includes none."""

    SPEC = "spec"
    PREVIOUS = "previous-spec"


async def update_service(
    env: RolloutsEnv,
    ref: str,
    version: int,
    spec: ServiceSpec,
    registry_auth: str | AuthSource = AuthSource.SPEC,
    principal: Principal = SYSTEM,
) -> ServiceUpdateResponse:
    """Replace a service's spec. The current spec becomes its `PreviousSpec`.

    registry_auth:  new registry credentials, or the source of the stored credentials to use.
    principal:      the user to record in the service's revision history.
    Errors:  NoSuchService, AmbiguousRef, StaleVersion, InvalidArgument; ServiceRename, ModeChange,
             OldNetworksChange; ReferencesMissing, PublishedPortTaken, NoSuchNetwork;
             UntrustedImage.
    """
    sent = _restore_hidden_values(env, ref, version, spec)
    spec = normalize_spec(sent)
    if has_stack_default(env.store.view(), spec, SAFE_UPDATES):
        spec = keep_unset_order(spec, sent)
    matches = env.store.view().services.lookup(ref)
    stored = _list_stored_specs(matches)
    spec = normalize_labels(spec, stored)
    if stored and not is_change_disabled(env.store.view(), SCHEDULED_ATTEMPTS):
        spec = limit_scheduled_attempts(spec, stored[0])
    warnings = check_service_spec(
        spec, stored, env.store.view().nodes, level=get_level(env.store.view())
    )
    is_found = len(matches) == 1 and not matches[0].is_removed
    current = matches[0] if is_found else await find_current_service(env, ref)
    auth = _select_registry_auth(current, registry_auth)
    authorize_secret_use(env, spec)
    image = await admit_image(env, ImageChange(spec, auth, current))
    spec = image.pin(spec)

    def change(tx: Transaction) -> list[str]:
        service = resolve_service(tx.services, ref)
        client_copy = next(iter(env.store.states_since(SERVICES, service.id, version)), service)
        new_spec, count_warnings = resolve_replica_count(
            service, resolve_networks(tx, spec), sent, client_copy.spec
        )
        check_end_is_meant(service.spec, new_spec)
        is_repeat = _only_repeats_rotation(service, new_spec)
        if is_repeat or is_replicas_only_change(service.spec, new_spec):
            updated = replace(_with_update_resumed(service), spec=new_spec)
        elif _scales_running_update(tx, service, new_spec):
            updated = _with_count_in_both_specs(service, new_spec.Mode)
        else:
            updated = with_new_spec(service, new_spec, tx.now_ns)
        updated = replace(updated, registry_auth=_select_registry_auth(service, registry_auth))
        updated, run_warnings = run_if_forced(tx, service, updated)
        base_meta = replace(service.meta, version_index=_effective_version(env, service, version))
        updated = replace(updated, meta=base_meta)
        reject_former_passwords(tx, service, updated)
        collector = env.rollout_collector()
        update_warnings = store_update(tx, service, updated, principal.author, collector)
        update_warnings += list_update_warnings(tx, service, updated)
        update_warnings += _list_unwatched_warnings(service.spec, updated.spec)
        update_warnings += describe_hazards(list_port_hazards(service.spec, updated.spec))
        update_warnings += _list_lost_label_warnings(tx, service.spec, updated.spec)
        update_warnings += review_service_copies(tx, service.spec, updated.spec)
        update_warnings += review_service_backups(tx, service.spec, updated.spec)
        return [*count_warnings, *run_warnings, *update_warnings, *image.record(tx, service.id)]

    warnings += await env.store.update(change)
    return ServiceUpdateResponse(Warnings=warnings or None)


def _list_unwatched_warnings(old: ServiceSpec, new: ServiceSpec) -> list[str]:
    if not AUTO_ROLLBACK.read(new.Labels) or is_same_release(old, new):
        return []
    return [f"this update is not watched: only `skep stack deploy` follows {AUTO_ROLLBACK}"]


def _list_lost_label_warnings(tx: Transaction, old: ServiceSpec, new: ServiceSpec) -> list[str]:
    """Name the guards and deployed labels that an update omits. `maintenance=false` is meant."""
    deployed = get_deployed_snapshot(tx, new.Labels.get(NAMESPACE_LABEL, ""))
    lost = find_lost_labels(deployed, new) - find_lost_labels(deployed, old)
    guards = {guard.name for guard in list_guards(old.Labels) if not guard.is_set(new.Labels)}
    message = f"service {new.Name} loses {join_escaped_names(lost | guards)}"
    if guards:
        message += f", and admits the clients that {join_escaped_names(guards)} kept out"
    remedy = "run `skep deploy` (`docker stack deploy` ignores `x-skep`)"
    remedy = remedy if lost >= guards else "set each label again"
    return [f"{message}: if that is not intended, {remedy}"] if lost or guards else []


def _restore_hidden_values(
    env: RolloutsEnv, ref: str, version: int, spec: ServiceSpec
) -> ServiceSpec:
    """Undo the redaction of an inspected spec, which `docker service scale` sends back."""
    if env.rights is UNRESTRICTED:
        return spec
    service = resolve_service(env.store.view().services, ref)
    if env.rights.allows("reveal", "service", get_owner(service)):
        return spec
    if _effective_version(env, service, version) != service.meta.version_index:
        raise StaleVersion
    return authorize_redacted_update(env.store.view(), env.rights, spec, service)


def store_update(
    tx: Transaction,
    service: Service,
    updated: Service,
    author: str,
    collector: RolloutCollector | None,
    *,
    skips_rollout: bool = False,
) -> list[str]:
    """Admit and store a service with a new spec, and start its rollout; return warnings.

    Errors:  as `update_service`.
    """
    certificate_warnings = check_replacement(tx, service, updated.spec)
    stored = tx.services.update(updated)
    check_cycles(tx, stored)
    previous_rollout = tx.rollouts.get(service.id)
    record_service_change(tx, service, stored, author, skips_rollout=skips_rollout)
    return [
        *certificate_warnings,
        *describe_older_versions(tx, stored.spec.TaskTemplate),
        *describe_expired_references(tx, stored.spec.TaskTemplate),
        *list_mount_type_warnings(tx, stored.spec.TaskTemplate),
        *admit_route_change(tx, service.spec, stored),
        *admit_guards(tx, stored, service.spec),
        *admit_for_older_nodes(tx, stored.spec, service.spec),
        *([] if has_same_tasks(service.spec, stored.spec) else check_overlap(tx, stored)),
        *admit_rollout(tx, stored, previous_rollout),
        *iter_canary_weight_warnings(tx, stored, previous_rollout),
        *_list_blocked_warnings(tx, stored),
        *list_address_warnings(stored.spec, tx.nodes),
        *([] if is_on_ingress(service.spec) else list_ingress_warnings(stored.spec, tx.networks)),
        *iter_outage_warnings(tx, service.spec, stored),
        *iter_gateway_warnings(tx, stored, {} if collector is None else collector.reports.latest),
    ]


def check_replacement(tx: Transaction, service: Service, spec: ServiceSpec) -> list[str]:
    """Reject a spec that cannot replace a service's spec in this cluster; return warnings."""
    _check_immutable_fields(service.spec, spec)
    check_not_upgrading(tx, service)
    if has_group(service) and ROLLOUT_STRATEGY.read(spec.Labels) is not Strategy.ROLLING:
        raise ROLLOUT_STRATEGY.error(
            "the service still runs as a replication group; end that with a rolling update first"
        )
    check_references(tx, spec)
    check_member_secret(tx, service.spec, spec)
    reject_revoked_variables(tx, get_owner(service), spec, service.spec)
    check_ports(tx, spec, service.id)
    return check_certificate(tx, spec, service)


def _list_blocked_warnings(tx: Transaction, service: Service) -> list[str]:
    reason = explain_blocked_update(tx, service)
    return [f"the update is blocked: {reason}"] if reason else []


async def find_current_service(env: ClusterEnv, ref: str) -> Service:
    """Look up a service ahead of an update. Errors: NoSuchService, AmbiguousRef."""
    if env.store.view().services.lookup(ref):
        return resolve_service(env.store.view().services, ref)
    # A new leader may not have applied the service's creation yet.
    return await env.store.update(lambda tx: resolve_service(tx.services, ref))


def _list_stored_specs(services: list[Service]) -> list[ServiceSpec]:
    """Return a service's current and previous spec.

    A client may roll back by sending the previous spec as an update.
    """
    return [spec for service in services for spec in (service.spec, service.previous_spec) if spec]


async def roll_back_service(
    env: RolloutsEnv, ref: str, version: int, principal: Principal = SYSTEM
) -> ServiceUpdateResponse:
    """Swap a service's current and previous spec; if a rollout is in progress, abort it instead.

    Errors:  NoSuchService, AmbiguousRef, StaleVersion, NoPreviousSpec, PublishedPortTaken,
             ReferencesMissing, UntrustedImage, FailedPrecondition.
    """
    current = await find_current_service(env, ref)
    is_abort = active_rollout(env.store.view(), current.id) is not None
    target = current.spec if is_abort else current.previous_spec or current.spec
    image = await admit_image(env, ImageChange(target, current.previous_registry_auth, current))

    def change(tx: Transaction) -> ServiceUpdateResponse:
        service = resolve_service(tx.services, ref)
        base_version = _effective_version(env, service, version)
        rollout = active_rollout(tx, service.id)
        if rollout is not None:
            if base_version != service.meta.version_index:
                raise StaleVersion
            abort(tx, service, rollout, f"rolled back by {principal.author or 'a client'}")
            return build_rollback_response(tx, service.id)
        if service.previous_spec is None:
            raise NoPreviousSpec(service.id)
        previous = find_rollback_spec(tx, service, is_manual=True)
        reject_other_version(tx, service, previous)
        check_image_exists(tx, service, previous)
        check_references(tx, previous)
        check_member_secret(tx, service.spec, previous)
        reject_revoked_variables(tx, get_owner(service), previous, service.spec)
        check_ports(tx, previous, service.id)
        check_certificate(tx, previous, service)
        rolled_back = _with_previous_spec(service, image.pin(previous), tx.now_ns)
        if keeps_secrets(tx, service):  # otherwise a rollback restores everything, as in Docker
            reject_former_passwords(tx, service, rolled_back)
        if previous != service.previous_spec:  # a modified spec needs a new spec version
            rolled_back = replace(rolled_back, spec_version=next_spec_version(service))
        record_revision(
            tx, service, tx.services.update(rolled_back, version=base_version), principal.author
        )
        secret_warnings = describe_kept_secrets(tx, service.previous_spec, previous)
        guard_warnings = describe_hazards(list_guard_hazards(service.spec, previous))
        return build_rollback_response(
            tx, service.id, [*guard_warnings, *secret_warnings, *image.record(tx, service.id)]
        )

    return await env.store.update(change)


def build_rollback_response(
    tx: Transaction, service_id: str, extra_warnings: Sequence[str] = ()
) -> ServiceUpdateResponse:
    """Return the response to a rollback, including a warning for each undone secret rotation."""
    service = tx.services.require(service_id)
    warnings = describe_older_versions(tx, service.spec.TaskTemplate)
    warnings += [*extra_warnings, *_list_blocked_warnings(tx, service)]
    return ServiceUpdateResponse(Warnings=warnings) if warnings else ServiceUpdateResponse()


def _effective_version(env: RolloutsEnv, service: Service, version: int) -> int:
    def get_user_fields(state: Service) -> object:
        return without_replica_count(state.spec), state.spec_version

    return effective_version(env.store, SERVICES, service, version, get_user_fields)


def _only_repeats_rotation(service: Service, new_spec: ServiceSpec) -> bool:
    """Return whether an update only repeats the change that a secret rotation has made.

    `docker stack deploy` updates a secret and then its services. If that counted as a second
    update, a rollback would no longer restore the version from before the deploy.
    """
    previous = service.previous_spec
    if previous is None or service.job is not None or new_spec != service.spec:
        return False
    old, new = previous.TaskTemplate, new_spec.TaskTemplate
    return old != new and clear_version_ids(old) == clear_version_ids(new)


def _scales_running_update(tx: Transaction, service: Service, new_spec: ServiceSpec) -> bool:
    status = service.update_status
    return (
        status is not None
        and status.State == UpdateState.UPDATING
        and new_spec.Mode.Replicated is not None
        and replace(service.spec, Mode=new_spec.Mode) == new_spec != service.spec
        and active_rollout(tx, service.id) is None
        and not is_change_disabled(tx, SCALING_DURING_UPDATES)
    )


def _with_count_in_both_specs(service: Service, mode: ServiceMode) -> Service:
    """Scale within an update. As a new update, it would make the failing spec the way back."""
    previous = service.previous_spec and replace(service.previous_spec, Mode=mode)
    return replace(service, spec=replace(service.spec, Mode=mode), previous_spec=previous)


def _with_update_resumed(service: Service) -> Service:
    """Return the service with its update resumed, even if the update was paused."""
    status = service.update_status
    is_updating = status is not None and status.State == UpdateState.UPDATING
    return service if is_updating else replace(service, update_status=None)


def _select_registry_auth(service: Service, auth: str | AuthSource) -> str:
    match auth:
        case AuthSource.SPEC:
            return service.registry_auth
        case AuthSource.PREVIOUS if service.previous_spec is None:
            raise NoPreviousSpec(service.id)
        case AuthSource.PREVIOUS:
            return service.previous_registry_auth
        case _:
            return auth


def _check_immutable_fields(old_spec: ServiceSpec, new_spec: ServiceSpec) -> None:
    if old_spec.Name != new_spec.Name:
        raise ServiceRename
    if _mode_flags(old_spec.Mode) != _mode_flags(new_spec.Mode):
        raise ModeChange
    if old_spec.Networks != new_spec.Networks and new_spec.Networks:
        raise OldNetworksChange


def _mode_flags(mode: ServiceMode) -> tuple[bool, ...]:
    modes = (mode.Replicated, mode.Global, mode.ReplicatedJob, mode.GlobalJob)
    return tuple(map(bool, modes))


def _with_previous_spec(service: Service, previous: ServiceSpec, now_ns: int) -> Service:
    return replace(
        service,
        spec=keep_count(service, previous),
        spec_version=service.previous_spec_version,
        registry_auth=service.previous_registry_auth,
        previous_spec=service.spec,
        previous_spec_version=service.spec_version,
        previous_registry_auth=service.registry_auth,
        update_status=manual_rollback_status(now_ns),
        job=next_job_run(service, previous, now_ns),
    )


def manual_rollback_status(now_ns: int) -> UpdateStatus:
    """Return the update status after a user requested a rollback."""
    return UpdateStatus(
        State=UpdateState.ROLLBACK_STARTED.value,
        StartedAt=to_api_time(now_ns),
        Message="manually requested rollback",
    )
