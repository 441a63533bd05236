"""Change a service's spec: save the old spec for rollback, and keep an autoscaled replica count."""

from __future__ import annotations

from msgspec.structs import replace

from manager.orchestrator.core.cron_schedule import changes_run_times
from manager.orchestrator.core.replicated import get_replicas
from manager.state.objects.service import JobRun, Service
from skep.api.labels.autoscale import get_policy
from skep.api.labels.table.services import CLEANS_DATA, SCHEDULE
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
