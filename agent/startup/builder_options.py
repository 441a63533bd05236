"""The `builder` key of daemon.json: garbage collection, entitlements and build resource limits."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Annotated

import msgspec

from engine.builder.cache.core.usage import PruneRule, check_filters
from engine.builder.executor.cgroup_limits import CgroupLimits
from engine.settings import BuilderSettings
from skep.api.errors import InvalidArgument
from skep.process.times import SECOND_NS, parse_duration_ns

_SIZE = re.compile(r"([0-9]{1,15})\s*([kmgt]?)(?:i?b)?", re.IGNORECASE)
_UNIT_SHIFTS = {"": 0, "k": 10, "m": 20, "g": 30, "t": 40}
_AGE_FILTERS = ("unused-for", "until")
_MIN_MEMORY_BYTES = 6 << 20
_MIN_CPUS = 0.01

FilterOption = list[str] | dict[str, dict[str, bool] | list[str]]


class PolicyOption(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="camel"):
    """A garbage collection rule; `keep_storage` is the older name of `reserved_space`."""

    keep_storage: str = ""
    reserved_space: str = ""
    max_used_space: str = ""
    min_free_space: str = ""
    keep_duration: str = ""
    filter: FilterOption = []
    all: bool = False


class GcOption(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="camel"):
    """Settings for the garbage collection of the build cache."""

    enabled: bool = True
    policy: list[PolicyOption] = []
    default_keep_storage: str = ""
    default_reserved_space: str = ""
    default_max_used_space: str = ""
    default_min_free_space: str = ""


class EntitlementsOption(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="kebab"):
    """Entitlements that clients may grant to build steps (`docker build --allow`)."""

    network_host: bool = True
    security_insecure: bool = False


class BuilderOption(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="kebab"):
    """The value of the `builder` key. The step and build limits are Skep extensions."""

    gc: GcOption = GcOption()
    entitlements: EntitlementsOption = EntitlementsOption()
    step_timeout: str = ""
    step_memory: str = ""
    step_cpus: float = 0
    step_pids: Annotated[int, msgspec.Meta(ge=0)] = 0
    build_timeout: str = ""
    build_memory: str = ""
    build_cpus: float = 0
    build_pids: Annotated[int, msgspec.Meta(ge=0)] = 0


def to_builder_settings(option: BuilderOption) -> BuilderSettings:
    """Return the engine's settings. Errors: InvalidArgument."""
    return BuilderSettings(
        step_memory_bytes=_parse_memory("step-memory", option.step_memory),
        step_cpus=_check_cpus("step-cpus", option.step_cpus),
        step_pids=option.step_pids,
        step_timeout_s=_parse_option_ns("step-timeout", option.step_timeout) // SECOND_NS,
        build_timeout_s=_parse_option_ns("build-timeout", option.build_timeout) // SECOND_NS,
        build_limits=CgroupLimits(
            memory_bytes=_parse_memory("build-memory", option.build_memory),
            cpus=_check_cpus("build-cpus", option.build_cpus),
            pids=option.build_pids,
        ),
        allows_host_network=option.entitlements.network_host,
        allows_insecure=option.entitlements.security_insecure,
        rules=_to_prune_rules(option.gc),
    )


def _parse_memory(key: str, text: str) -> int:
    size_bytes = _parse_size(text)
    if 0 < size_bytes < _MIN_MEMORY_BYTES:
        raise InvalidArgument(f"builder: {key} must be at least 6MB")
    return size_bytes


def _check_cpus(key: str, cpus: float) -> float:
    if cpus and cpus < _MIN_CPUS:
        raise InvalidArgument(f"builder: {key} must be at least {_MIN_CPUS}")
    return cpus


def _to_prune_rules(gc: GcOption) -> tuple[PruneRule, ...] | None:
    """Return the garbage collection rules: () if it is disabled, None for the default policy."""
    if not gc.enabled:
        return ()
    if gc.policy:
        return tuple(map(_to_prune_rule, gc.policy))
    rule = PruneRule(
        reserved_bytes=_parse_size(gc.default_reserved_space or gc.default_keep_storage),
        max_used_bytes=_parse_size(gc.default_max_used_space),
        min_free_bytes=_parse_size(gc.default_min_free_space),
    )
    return None if rule == PruneRule() else (rule,)


def _to_prune_rule(policy: PolicyOption) -> PruneRule:
    filters = _parse_filters(policy.filter)
    durations = [text for name in _AGE_FILTERS for text in filters.pop(name, [])]
    check_filters(filters)
    return PruneRule(
        filters=filters,
        all=policy.all,
        keep_ns=max(
            [
                _parse_option_ns("keepDuration", policy.keep_duration),
                *(_parse_option_ns("filter", duration) for duration in durations),
            ]
        ),
        reserved_bytes=_parse_size(policy.reserved_space or policy.keep_storage),
        max_used_bytes=_parse_size(policy.max_used_space),
        min_free_bytes=_parse_size(policy.min_free_space),
    )


def _parse_filters(option: FilterOption) -> dict[str, list[str]]:
    """Return the values by name, from `["unused-for=48h"]` or `{"unused-for": {"48h": true}}`."""
    if isinstance(option, Mapping):
        return {name: list(values) for name, values in option.items()}
    filters: dict[str, list[str]] = {}
    for text in option:
        name, _, value = text.partition("=")
        filters.setdefault(name, []).append(value.removeprefix("="))
    return filters


def _parse_size(text: str) -> int:
    match = _SIZE.fullmatch(text.strip()) if text else None
    if text and match is None:
        raise InvalidArgument(f"builder: invalid size: {text!r}")
    return int(match[1]) << _UNIT_SHIFTS[match[2].lower()] if match else 0


def _parse_option_ns(key: str, text: str) -> int:
    parsed_ns = parse_duration_ns(text) if text else 0
    if parsed_ns is None:
        raise InvalidArgument(f"builder: {key}: invalid duration: {text!r}")
    return parsed_ns
