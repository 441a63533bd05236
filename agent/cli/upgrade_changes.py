"""The part of `skep upgrade --check` that lists behaviour changes between releases.

A compatibility level names the release whose behaviour a node or cluster keeps after an upgrade.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence

from msgspec import Struct

from agent.core.upgrade import UpgradeFinding
from manager.orchestrator.core.overlap import explain_stop_first
from manager.upgrades.core.features import WriteRequest, find_missing_feature
from skep.api import compatibility as changes
from skep.api.compatibility import (
    CHANGES,
    CORRECTIONS,
    NEWEST_LEVEL,
    BehaviorChange,
    CompatibilityLevel,
)
from skep.api.labels.check import check_names
from skep.api.labels.row import LabelScope
from skep.api.labels.stop_delay import get_stop_delay_ns
from skep.api.labels.table.http import HTTP_RETRY, HTTP_TARGET_PORT
from skep.api.labels.table.rollouts import ROLLOUT_STRATEGY
from skep.api.labels.table.services import SCHEDULE
from skep.api.types.services import Service, ServiceSpec

_MAX_LISTED_SERVICES = 10
_V0_2_SCHEMA = 2


class CompatibilityInfo(Struct, frozen=True, kw_only=True):
    """The compatibility level of a node, and the objects that behaviour changes may affect.

    supports_levels:  whether the target release can keep old behaviour (has compatibility levels).
    services:    the swarm's services; None if this node cannot list them.
    lists_corrections:  whether to list bug fixes too; true for an upgrade from 0.3.0 or older.
    """

    level: CompatibilityLevel
    supports_levels: bool = True
    is_in_swarm: bool = True
    services: Sequence[Service] | None = None
    lists_corrections: bool = False


def _has_rollouts(spec: ServiceSpec) -> bool:
    return ROLLOUT_STRATEGY.is_set(spec.Labels)


def _has_mode_zero_file(spec: ServiceSpec) -> bool:
    container = spec.TaskTemplate.ContainerSpec
    if container is None:
        return False
    files = [
        *(reference.File for reference in container.Secrets),
        *(reference.File for reference in container.Configs),
    ]
    return any(file is not None and file.Mode == 0 for file in files)


def _has_mistyped_label(spec: ServiceSpec) -> bool:
    container = spec.TaskTemplate.ContainerSpec
    container_labels = {} if container is None else container.Labels
    return bool(
        check_names(spec.Labels, LabelScope.SERVICE, [spec.Labels])
        or check_names(container_labels, LabelScope.CONTAINER, [container_labels, spec.Labels])
    )


def _has_label_added_after_v0_2(spec: ServiceSpec) -> bool:
    return find_missing_feature(WriteRequest("", spec), _V0_2_SCHEMA) is not None


def _may_start_first(spec: ServiceSpec) -> bool:
    return spec.Mode.Replicated is not None and not explain_stop_first(spec, spec.TaskTemplate)


def _mounts_docker_socket(spec: ServiceSpec) -> bool:
    container = spec.TaskTemplate.ContainerSpec
    return container is not None and any(
        str(mount.Source).endswith("/run/docker.sock") for mount in container.Mounts
    )


_PREDICATE_BY_CHANGE: Mapping[BehaviorChange, Callable[[ServiceSpec], bool]] = {
    changes.ROLLOUT_STATES: _has_rollouts,
    changes.ROLLOUT_STATUS: _has_rollouts,
    changes.ROLLOUT_ENDPOINTS: _has_rollouts,
    changes.ROLLOUT_CONNECTIONS: _has_rollouts,
    changes.FILE_MODE_ZERO: _has_mode_zero_file,
    changes.MISTYPED_LABELS: _has_mistyped_label,
    changes.NEW_LABELS: _has_label_added_after_v0_2,
    changes.DRAIN_ORDER: _may_start_first,
    changes.TRAEFIK_DELAY: lambda spec: (
        get_stop_delay_ns(spec) != get_stop_delay_ns(spec, has_default=False)
    ),
    changes.HTTP_RETRIES: lambda spec: (
        HTTP_TARGET_PORT.is_set(spec.Labels) and not HTTP_RETRY.is_set(spec.Labels)
    ),
    changes.DOCKER_SOCKET: _mounts_docker_socket,
    changes.FORCED_RUNS: lambda spec: SCHEDULE.is_set(spec.Labels),
}


def check_behavior_changes(info: CompatibilityInfo) -> Iterator[UpgradeFinding]:
    """List the behaviour changes newer than the compatibility level, and the affected services.

    A change is listed even if no existing service is affected, because it may affect services
    that scripts create later.
    """
    newer_changes = [
        change
        for change in CHANGES
        if change.is_newer_than(info.level)
        and (info.is_in_swarm or not change.needs_swarm)
        # 0.3.0 is the only release that has behaviour changes but no compatibility levels.
        and (info.supports_levels or change.level is CompatibilityLevel.V0_3)
    ]
    deferred = [change for change in newer_changes if change.is_gated and info.supports_levels]
    if deferred:
        yield UpgradeFinding(
            f"The compatibility level is {info.level}. These changes wait for "
            f"`skep compatibility set {NEWEST_LEVEL}`:"
        )
        yield from (_describe_change(change, info) for change in deferred)
    if len(deferred) < len(newer_changes):
        yield UpgradeFinding(f"These changes since {info.level} apply with the upgrade:")
        yield from (
            _describe_change(change, info) for change in newer_changes if change not in deferred
        )
    if info.lists_corrections:
        yield UpgradeFinding("These corrections since 0.3.0 apply with the upgrade:")
        corrections = (fix for fix in CORRECTIONS if info.is_in_swarm or not fix.needs_swarm)
        yield from (_describe_change(change, info) for change in corrections)
    if newer_changes and info.is_in_swarm and info.services is None:
        yield UpgradeFinding("Run this on a manager with a quorum to see the affected services.")


def _describe_change(change: BehaviorChange, info: CompatibilityInfo) -> UpgradeFinding:
    is_affected = _PREDICATE_BY_CHANGE.get(change)
    specs = (service.Spec for service in info.services or ())
    names = sorted(spec.Name for spec in specs if is_affected and is_affected(spec))
    omitted = len(names) - _MAX_LISTED_SERVICES
    others = f" and {omitted} more" if omitted > 0 else ""
    suffix = f" Affected: {', '.join(names[:_MAX_LISTED_SERVICES])}{others}." if names else ""
    return UpgradeFinding(f"- {change.describe()}{suffix}")
