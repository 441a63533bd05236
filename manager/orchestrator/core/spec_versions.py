"""Change a service's spec: save the old spec for rollback, and keep an autoscaled replica count."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from manager.orchestrator.core.cron_schedule import changes_run_times
from manager.orchestrator.core.replicated import get_replicas
from manager.state.core.secret_references import replace_version_ids
from manager.state.core.transaction import Transaction
from manager.state.objects.rollout import Rollout
from manager.state.objects.service import JobRun, Service
from manager.state.queries.revisions import revisions_of
from skep.api.labels.autoscale import get_policy
from skep.api.labels.table.services import CLEANS_DATA, SCHEDULE
from skep.api.labels.tasks import has_same_tasks
from skep.api.types.services import ReplicatedService, ServiceMode, ServiceSpec


def with_new_spec(service: Service, spec: ServiceSpec, now_ns: int) -> Service:
    """Return the service with a new spec; the current spec becomes the previous spec."""
    return replace(
        service,
        spec=spec,
        spec_version=next_spec_version(service),
        previous_spec=service.spec,
        previous_spec_version=service.spec_version,
        previous_registry_auth=service.registry_auth,
        update_status=None,
        job=next_job_run(service, spec, now_ns),
    )


def next_spec_version(service: Service) -> int:
    """Return an unused version number for a service's next spec.

    The object's version may not be final yet if one Raft entry updates the service twice.
    """
    return max(service.meta.version_index, service.spec_version + 1)


def get_secondary_version(spec_version: int) -> int:
    """Return a spec version for a second spec that is written in the same transaction.

    It is negative, so that it cannot collide with ordinary versions, which are log indexes.
    """
    return -spec_version


def with_version_ids(spec: ServiceSpec, new_ids: Mapping[str, str]) -> ServiceSpec:
    """Return a spec with other versions of its secrets and configs; `new_ids` maps their ids."""
    return replace(spec, TaskTemplate=replace_version_ids(spec.TaskTemplate, new_ids))


def replace_versions_in_rollout(
    tx: Transaction, service: Service, rollout: Rollout, new_ids: Mapping[str, str]
) -> None:
    """Give a rollout's revisions other versions of secrets and configs, which outlast an abort."""
    version = next_spec_version(service)
    spec_versions = {rollout.canary: version, rollout.stable: get_secondary_version(version)}
    updated = replace(service, spec=with_version_ids(service.spec, new_ids), spec_version=version)
    previous_spec = service.previous_spec
    for revision in revisions_of(tx, service.id):
        if revision.number not in spec_versions:
            continue
        spec, spec_version = (
            with_version_ids(revision.spec, new_ids),
            spec_versions[revision.number],
        )
        tx.revisions.update(replace(revision, spec=spec, spec_version=spec_version))
        if previous_spec is not None and has_same_tasks(previous_spec, revision.spec):
            rotated = with_version_ids(previous_spec, new_ids)
            updated = replace(updated, previous_spec=rotated, previous_spec_version=spec_version)
    tx.services.update(updated)


def next_job_run(service: Service, spec: ServiceSpec, now_ns: int) -> JobRun | None:
    """Return the job run that an update starts. Updating a cron job starts no new run."""
    if (job := service.job) is None:
        return None
    if SCHEDULE.is_set(spec.Labels):
        # A new schedule has missed none of its times since the last run.
        return replace(job, considered_ns=now_ns) if changes_run_times(service, spec) else job
    is_waiting = CLEANS_DATA.read(spec.Labels)  # only a data copy runs it
    return JobRun(iteration=job.iteration + 1, started_ns=now_ns, is_waiting=is_waiting)


def keep_count(service: Service | None, spec: ServiceSpec) -> ServiceSpec:
    """Copy the current replica count into an autoscaled spec, clamped to its bounds.

    Other specs are returned unchanged. A new service (None) uses the count in `spec`.
    """
    policy = get_policy(spec)
    if policy is None:
        return spec
    replicas = get_replicas(spec if service is None else service.spec)
    return with_replica_count(spec, replicas if policy.is_paused else policy.clamp(replicas))


def with_replica_count(spec: ServiceSpec, replicas: int) -> ServiceSpec:
    """Return the spec of a replicated service with this number of replicas."""
    return replace(spec, Mode=ServiceMode(Replicated=ReplicatedService(Replicas=replicas)))
