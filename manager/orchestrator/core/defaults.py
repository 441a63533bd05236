"""Restart and update policies of a service, with defaults filled in.

The defaults are those of the `docker service create` flags, which the API also returns with
`?insertDefaults=true`.
"""

from __future__ import annotations

from msgspec import Struct
from msgspec.structs import replace

from manager.orchestrator.core.immediate import is_immediate
from manager.state.core.service_spec import MONITOR_NS, RESTART_DELAY_NS
from manager.state.objects.service import Service
from skep.api.types.services import FailureAction, ServiceSpec, UpdateConfig, UpdateOrder
from skep.api.types.tasks import RestartCondition, RestartPolicy, TaskSpec

DEFAULT_UPDATE = UpdateConfig(
    Parallelism=1,
    FailureAction=FailureAction.PAUSE,
    Monitor=MONITOR_NS,
    Order=UpdateOrder.STOP_FIRST,
)
_NO_POLICY = RestartPolicy()


class RestartSettings(Struct, frozen=True):
    """A restart policy with defaults; 0 for max_attempts or window_ns means no limit."""

    condition: RestartCondition
    delay_ns: int
    max_attempts: int
    window_ns: int


class UpdateSettings(Struct, frozen=True):
    """An update policy with defaults; parallelism 0 replaces all tasks at once.

    may_stop_first: start-first is only a default; fall back to stop-first if a node lacks capacity.
    """

    parallelism: int
    delay_ns: int
    action: FailureAction
    monitor_ns: int
    max_failure_ratio: float
    is_start_first: bool
    may_stop_first: bool = False


def restart_policy(spec: TaskSpec) -> RestartSettings:
    """Return a spec's restart policy."""
    policy = spec.RestartPolicy or _NO_POLICY
    return RestartSettings(
        RestartCondition(policy.Condition or RestartCondition.ANY),
        RESTART_DELAY_NS if policy.Delay is None else policy.Delay,
        policy.MaxAttempts or 0,
        policy.Window or 0,
    )


def update_policy(
    spec: ServiceSpec, *, is_rollback: bool, defaults_to_start_first: bool = False
) -> UpdateSettings:
    """Return a service's policy for updates or rollbacks.

    If `defaults_to_start_first` is true, the order defaults to start-first instead of stop-first.
    """
    configured = spec.RollbackConfig if is_rollback else spec.UpdateConfig
    config = configured or DEFAULT_UPDATE
    overlaps = defaults_to_start_first and not (configured and configured.Order)
    return UpdateSettings(
        config.Parallelism,
        config.Delay,
        FailureAction(config.FailureAction or FailureAction.PAUSE),
        config.Monitor or MONITOR_NS,
        config.MaxFailureRatio,
        overlaps or config.Order == UpdateOrder.START_FIRST,
        overlaps,
    )


def get_service_policy(
    service: Service, *, is_rollback: bool, defaults_to_start_first: bool = False
) -> UpdateSettings:
    """Return a stored service's policy. An immediate rollback replaces all tasks at once."""
    policy = update_policy(
        service.spec, is_rollback=is_rollback, defaults_to_start_first=defaults_to_start_first
    )
    if not is_rollback or not is_immediate(service):
        return policy
    is_start_first = policy.is_start_first or defaults_to_start_first
    return replace(
        policy, parallelism=0, delay_ns=0, is_start_first=is_start_first, may_stop_first=True
    )
