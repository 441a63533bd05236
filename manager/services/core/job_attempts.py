"""Give a scheduled job one attempt for each run, since a retry repeats its side effects."""

from __future__ import annotations

from msgspec.structs import replace

from skep.api.labels.table.services import SCHEDULE
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import RestartCondition, RestartPolicy


def limit_scheduled_attempts(spec: ServiceSpec, stored: ServiceSpec | None = None) -> ServiceSpec:
    """Turn off the restarts of a scheduled job that has no restart policy.

    stored:  the spec before an update. A job from an older level keeps its restarts.
    """
    if not _lacks_policy(spec) or (stored is not None and _lacks_policy(stored)):
        return spec
    policy = RestartPolicy(Condition=RestartCondition.NONE.value)
    return replace(spec, TaskTemplate=replace(spec.TaskTemplate, RestartPolicy=policy))


def _lacks_policy(spec: ServiceSpec) -> bool:
    is_job = spec.Mode.ReplicatedJob is not None or spec.Mode.GlobalJob is not None
    return is_job and SCHEDULE.is_set(spec.Labels) and spec.TaskTemplate.RestartPolicy is None
