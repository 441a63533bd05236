"""Write a stack's services, with the same admission checks as service create and update."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from manager.gateway.core.option_admission import list_guard_hazards
from manager.orchestrator.claims.core.admission import check_write_hazards
from manager.orchestrator.core.dependencies import meets_condition
from manager.orchestrator.core.overlap import keep_unset_order
from manager.orchestrator.core.spec_versions import keep_count, with_new_spec
from manager.orchestrator.core.updater import is_updating
from manager.orchestrator.core.wanted_slots import is_smoke_test
from manager.rollouts.core.changes import store_rollout, supersede_rollout
from manager.rollouts.core.history import get_strategy_name
from manager.secrets.core.revocations import reject_revoked_variables
from manager.services.core.job_attempts import limit_scheduled_attempts
from manager.services.core.services import check_service_spec
from manager.services.core.spec_diff import diff_specs, is_same_release, keep_equivalent_template
from manager.services.create import add_service
from manager.services.references import resolve_networks
from manager.services.update import check_replacement, manual_rollback_status, store_update
from manager.stacks.core.changeset import Changeset
from manager.stacks.core.members import with_network_names
from manager.stacks.progress.availability import has_exited_server
from manager.stacks.progress.task_progress import has_stalled
from manager.state.core.service_spec import normalize_spec
from manager.state.core.transaction import Transaction
from manager.state.objects.rollout import RolloutState
from manager.state.objects.service import Service
from manager.state.objects.stack import SavedService
from manager.state.queries.revisions import record_revision
from manager.state.queries.rollouts import active_rollout, stable_service
from skep.api.cluster_errors import ReferencesMissing
from skep.api.errors import Conflict
from skep.api.ids import new_object_id
from skep.api.labels.autoscale import is_scaled_automatically
from skep.api.labels.check import normalize_labels
from skep.api.labels.table.services import SCHEDULE, Condition
from skep.api.types.deploys.stacks import FieldChange
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import Placement


def put_service(changeset: Changeset, saved: SavedService) -> None:
    """Create or update a service; leave it alone if nothing changes.

    Errors:  any error of `create_service` or `update_service`.
    """
    tx = changeset.tx
    service = _find_service(changeset, saved.spec.Name)
    spec = replace(saved.spec, Labels=changeset.with_namespace(saved.spec.Labels))
    spec = normalize_spec(with_current_secrets_and_configs(tx, spec))
    if changeset.rules.starts_first:
        spec = keep_unset_order(spec, saved.spec)
    stored = [] if service is None else [*filter(None, (service.spec, service.previous_spec))]
    spec = normalize_labels(spec, stored)
    if changeset.rules.limits_scheduled_attempts:
        spec = limit_scheduled_attempts(spec)
    changeset.warn(
        "service",
        spec.Name,
        check_service_spec(spec, stored, tx.nodes, level=changeset.rules.level),
    )
    changeset.rules.require_spec(spec, next(iter(stored), None))
    if service is None:
        _create(changeset, SavedService(spec, saved.registry_auth))
        return
    spec = keep_count(service, inherit_stored_fields(service.spec, resolve_networks(tx, spec)))
    spec = keep_equivalent_template(service.spec, spec)
    if spec.TaskTemplate == service.spec.TaskTemplate and has_exited_server(tx, service, tx.now_ns):
        forced = replace(spec.TaskTemplate, ForceUpdate=spec.TaskTemplate.ForceUpdate + 1)
        spec = replace(spec, TaskTemplate=forced)
    registry_auth = saved.registry_auth or service.registry_auth
    fields = _diff(tx, service.spec, spec)
    ends_canary = changeset.skips_canary and active_rollout(tx, service.id) is not None
    if not fields and not ends_canary and not has_stalled(tx, service, tx.now_ns):
        if registry_auth != service.registry_auth:
            tx.services.update(replace(service, registry_auth=registry_auth))
        _watch_if_updating(changeset, service)
        return
    updated = replace(with_new_spec(service, spec, tx.now_ns), registry_auth=registry_auth)
    is_renamed = spec.Name in changeset.successors or service.id in changeset.pruned_ids
    if is_renamed and spec.EndpointSpec is not None and not spec.EndpointSpec.Ports:
        # Its successor takes the ports in this transaction, before the allocator can release them.
        endpoint = replace(service.endpoint, Spec=spec.EndpointSpec, Ports=[])
        updated = replace(updated, endpoint=endpoint)
    warnings = store_update(
        tx,
        service,
        updated,
        changeset.author,
        changeset.collector,
        skips_rollout=changeset.skips_canary,
    )
    changeset.add_hazards(check_write_hazards(tx, service, updated))
    changeset.add_hazards([] if is_renamed else list_guard_hazards(service.spec, spec))
    rollout = active_rollout(tx, service.id)
    has_no_replicas = spec.Mode.Replicated is not None and not spec.Mode.Replicated.Replicas
    # With zero replicas, complete the rollout now, unless the autoscaler will add the first task.
    if rollout is not None and has_no_replicas and not is_scaled_automatically(spec):
        store_rollout(tx, replace(rollout, state=RolloutState.COMPLETED, reason="no replicas"))
        rollout, warnings = None, []  # the rollout's warnings no longer apply
    changeset.warn("service", spec.Name, warnings)
    strategy = "" if rollout is None else get_strategy_name(rollout)
    changeset.record("service", spec.Name, "update", fields, strategy)
    changeset.watch(service.id)


def defer_smoke_tests(changeset: Changeset, planned: Sequence[ServiceSpec]) -> None:
    """Skip the runs that writing smoke tests has started: only a rollout has tasks to test.

    planned:  the specs of later steps, one of which may be that of the tested service.
    """
    services = changeset.tx.services
    for watched in changeset.watched if changeset.rules.defers_smoke_tests else ():
        service = services.find(name=watched.name)
        if service and service.job and is_smoke_test(changeset.tx, service, planned):
            services.update(_with_run_skipped(service))


def restore_service(changeset: Changeset, saved: SavedService) -> None:
    """Restore a service's saved spec, following its rollback config, without a canary.

    A job's spec is restored, but the job is not run: an old migration could destroy newer data.
    Errors:  any error of `roll_back_service`.
    """
    tx = changeset.tx
    service = _find_service(changeset, saved.spec.Name)
    if service is None:
        _create(changeset, saved)
        created = tx.services.require(changeset.created_ids[-1])
        tx.services.update(_with_run_skipped(created))
        return
    spec = keep_count(service, resolve_networks(tx, saved.spec))
    spec = keep_equivalent_template(service.spec, spec)
    fields = _diff(tx, service.spec, spec)
    if not fields and (service.job is not None or not has_stalled(tx, service, tx.now_ns)):
        # Such a canary may wait for a user, and an undo must not.
        if not (changeset.rules.passes_rotation_canaries and _is_in_rotation_canary(tx, service)):
            _watch_if_updating(changeset, service)
        return
    check_replacement(tx, service, spec)
    changeset.add_hazards(list_guard_hazards(service.spec, spec))
    restored = replace(
        with_new_spec(service, spec, tx.now_ns),
        registry_auth=saved.registry_auth,
        previous_spec=None,
    )
    if service.job is None:
        restored = replace(restored, update_status=manual_rollback_status(tx.now_ns))
    elif not SCHEDULE.is_set(spec.Labels):
        without_run = replace(restored, job=service.job)
        is_complete = meets_condition(tx, without_run, Condition.COMPLETE)
        restored = without_run if is_complete else _with_run_skipped(restored)
    rollout = active_rollout(tx, service.id)
    restored = tx.services.update(restored)
    record_revision(tx, service, restored, changeset.author)
    if rollout is not None:
        supersede_rollout(tx, restored, rollout, changeset.cause)
    changeset.record("service", spec.Name, "update", fields)
    changeset.watch(service.id)


def with_current_secrets_and_configs(tx: Transaction, spec: ServiceSpec) -> ServiceSpec:
    """Return a spec whose secret and config references point to the current versions.

    Errors:  ReferencesMissing.
    """
    container = spec.TaskTemplate.ContainerSpec
    if container is None:
        return spec
    secrets = {r.SecretName: tx.secrets.find(name=r.SecretName) for r in container.Secrets}
    configs = {r.ConfigName: tx.configs.find(name=r.ConfigName) for r in container.Configs}
    secret_ids = {name: s.id for name, s in secrets.items() if s and not s.is_internal}
    config_ids = {name: config.id for name, config in configs.items() if config}
    if missing := sorted(secrets.keys() - secret_ids.keys()):
        raise ReferencesMissing("secret", missing)
    if missing := sorted(configs.keys() - config_ids.keys()):
        raise ReferencesMissing("config", missing)
    container = replace(
        container,
        Secrets=[replace(r, SecretID=secret_ids[r.SecretName]) for r in container.Secrets],
        Configs=[replace(r, ConfigID=config_ids[r.ConfigName]) for r in container.Configs],
    )
    return replace(spec, TaskTemplate=replace(spec.TaskTemplate, ContainerSpec=container))


def _find_service(changeset: Changeset, name: str) -> Service | None:
    service = changeset.tx.services.find(name=name)
    if service is not None and not changeset.owns(service.spec.Labels):
        raise Conflict("a service outside the stack has this name")
    return service


def _create(changeset: Changeset, saved: SavedService) -> None:
    service_id, name = new_object_id(), saved.spec.Name
    reject_revoked_variables(changeset.tx, changeset.stack, saved.spec)
    warnings = add_service(
        changeset.tx, service_id, saved.spec, saved.registry_auth, changeset.author
    )
    changeset.warn("service", name, warnings)
    changeset.record("service", name, "create")
    changeset.created_ids.append(service_id)
    changeset.watch(service_id)


def _with_run_skipped(service: Service) -> Service:
    """Return the job with its new run skipped (counted as complete), unless it is a cron job."""
    if service.job is None or SCHEDULE.is_set(service.spec.Labels):
        return service
    return replace(service, job=replace(service.job, is_waiting=True))


def _is_in_rotation_canary(tx: Transaction, service: Service) -> bool:
    rollout = active_rollout(tx, service.id)
    return rollout is not None and is_same_release(
        stable_service(tx, service, rollout).spec, service.spec
    )


def _watch_if_updating(changeset: Changeset, service: Service) -> None:
    if is_updating(service):
        changeset.watch(service.id)


def inherit_stored_fields(old: ServiceSpec, new: ServiceSpec) -> ServiceSpec:
    """Copy ForceUpdate and a pinned digest from `old`, since a stack file cannot set them."""
    template = replace(new.TaskTemplate, ForceUpdate=old.TaskTemplate.ForceUpdate)
    before, after = old.TaskTemplate.ContainerSpec, template.ContainerSpec
    tag, is_pinned, _ = ("" if before is None else before.Image).partition("@")
    if (
        before is not None
        and after is not None
        and is_pinned
        and after.Image in (tag, before.Image)
    ):
        placement = template.Placement or Placement()
        platforms = placement.Platforms or (old.TaskTemplate.Placement or Placement()).Platforms
        template = replace(
            template,
            ContainerSpec=replace(after, Image=before.Image),
            Placement=replace(placement, Platforms=platforms),
        )
    return replace(new, TaskTemplate=template)


def _diff(tx: Transaction, old: ServiceSpec, new: ServiceSpec) -> list[FieldChange]:
    """Return the changed fields. Ids are omitted, since new objects get new ids in each plan."""
    if old == new:
        return []
    fields = diff_specs(with_network_names(tx, old), with_network_names(tx, new))
    return [
        FieldChange(field.Path.rpartition(".")[0], "(old content)", "(new content)")
        if _is_version_id_field(field)
        else field
        for field in fields
        if not _is_version_id_field(field) or (field.Old and field.New)
    ]


def _is_version_id_field(field: FieldChange) -> bool:
    return field.Path.endswith(("].SecretID", "].ConfigID"))
