"""The part of `skep upgrade --check` that lists behaviour changes between releases.

A compatibility level names the release whose behaviour a node or cluster keeps after an upgrade.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence

from msgspec import Struct

from agent.cli.core.upgrade import UpgradeFinding
from manager.orchestrator.core.overlap import explain_stop_first
from manager.upgrades.core.features import WriteRequest, find_missing_feature
from skep.api.behavior_changes import v0_3, v0_4, v0_5
from skep.api.behavior_changes.change import BehaviorChange
from skep.api.behavior_changes.table import CHANGES
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.labels.check import check_names
from skep.api.labels.row import LabelScope
from skep.api.labels.stop_delay import get_stop_delay_ns
from skep.api.labels.table.http import HTTP_RETRY, HTTP_TARGET_PORT
from skep.api.labels.table.rollouts import ROLLOUT_STRATEGY
from skep.api.labels.table.services import SCHEDULE
from skep.api.types.services import Service, ServiceSpec
from skep.api.types.stacks import StackDefaults

_MAX_LISTED_SERVICES = 10
_V0_2_SCHEMA = 2


class CompatibilityInfo(Struct, frozen=True, kw_only=True):
    """The compatibility level of a node, and the objects that behaviour changes may affect.

    running:   the newest level of the release that runs; None to assume that of `level`.
    target:    the newest level of the release that will run.
    services:  the swarm's services; None if this node cannot list them.
    """

    level: CompatibilityLevel
    running: CompatibilityLevel | None = None
    target: CompatibilityLevel = NEWEST_LEVEL
    is_in_swarm: bool = True
    services: Sequence[Service] | None = None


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
    v0_3.ROLLOUT_STATES: _has_rollouts,
    v0_3.ROLLOUT_STATUS: _has_rollouts,
    v0_3.ROLLOUT_ENDPOINTS: _has_rollouts,
    v0_3.ROLLOUT_CONNECTIONS: _has_rollouts,
    v0_3.FILE_MODE_ZERO: _has_mode_zero_file,
    v0_3.MISTYPED_LABELS: _has_mistyped_label,
    v0_3.NEW_LABELS: _has_label_added_after_v0_2,
    v0_3.DRAIN_ORDER: _may_start_first,
    v0_3.TRAEFIK_DELAY: lambda spec: (
        get_stop_delay_ns(spec) != get_stop_delay_ns(spec, has_default=False)
    ),
    v0_4.HTTP_RETRIES: lambda spec: (
        HTTP_TARGET_PORT.is_set(spec.Labels) and not HTTP_RETRY.is_set(spec.Labels)
    ),
    v0_3.DOCKER_SOCKET: _mounts_docker_socket,
    v0_4.FORCED_RUNS: lambda spec: SCHEDULE.is_set(spec.Labels),
}


def check_behavior_changes(info: CompatibilityInfo) -> Iterator[UpgradeFinding]:
    """List the changes that wait for the level or come with the upgrade, and affected services.

    A change is listed even if no existing service is affected, because it may affect services
    that scripts create later.
    """
    known = [
        change
        for change in CHANGES
        if not change.is_newer_than(info.target) and (info.is_in_swarm or not change.needs_swarm)
    ]
    # 0.3.0 is the only release that has behaviour changes but no compatibility levels.
    has_levels = CompatibilityLevel.V0_3.is_below(info.target)
    deferred = [change for change in known if has_levels and change.is_disabled_at(info.level)]
    applied = [
        change
        for change in known
        if change.is_newer_than(info.running or info.level) and not (has_levels and change.is_gated)
    ]
    if deferred:
        yield UpgradeFinding(
            f"The compatibility level is {info.level}. These changes wait for "
            f"`skep compatibility set {info.target}`:"
        )
        yield from (_describe_change(change, info) for change in deferred)
    for level in CompatibilityLevel:
        if of_release := [change for change in applied if change.level is level]:
            noun = "changes" if level is CompatibilityLevel.V0_3 else "corrections"
            yield UpgradeFinding(f"These {noun} since {level.previous} apply with the upgrade:")
            yield from (_describe_change(change, info) for change in of_release)
    if any(change.per_stack for change in deferred) and v0_5.DEFAULTS_OF_NEW_STACKS in known:
        yield UpgradeFinding(
            f"The compatibility level stays at {info.level}, so a new stack gets the defaults "
            f"{StackDefaults.from_level(info.level)} unless you add `--defaults`. Existing stacks "
            "keep theirs."
        )
    if (deferred or applied) and info.is_in_swarm and info.services is None:
        yield UpgradeFinding("Run this on a manager with a quorum to see the affected services.")


def _describe_change(change: BehaviorChange, info: CompatibilityInfo) -> UpgradeFinding:
    is_affected = _PREDICATE_BY_CHANGE.get(change)
    specs = (service.Spec for service in info.services or ())
    names = sorted(spec.Name for spec in specs if is_affected and is_affected(spec))
    omitted = len(names) - _MAX_LISTED_SERVICES
    others = f" and {omitted} more" if omitted > 0 else ""
    suffix = f" Affected: {', '.join(names[:_MAX_LISTED_SERVICES])}{others}." if names else ""
    return UpgradeFinding(f"- {change.describe()}{suffix}")
