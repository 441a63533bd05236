"""The key `builder` of daemon.json: size of the build cache, and rights of builds."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Annotated

import msgspec

from api.errors import InvalidArgument
from engine.builder.cache.core.usage import PruneRule, check_filters
from engine.builder.executor.cgroup_limits import CgroupLimits
from engine.settings import BuilderSettings
from process.durations import duration_ns

_SIZE = re.compile(r"([0-9]{1,15})\s*([kmgt]?)(?:i?b)?", re.IGNORECASE)
_UNITS = {"": 0, "k": 10, "m": 20, "g": 30, "t": 40}
_UNUSED_FOR = ("unused-for", "until")
_LEAST_MEMORY_BYTES = 6 << 20
_LEAST_CPUS = 0.01

Filter = list[str] | dict[str, dict[str, bool] | list[str]]


class PolicyOption(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="camel"):
    """A rule for cleaning the cache; `keep_storage` is the older name of `reserved_space`."""

    keep_storage: str = ""
    reserved_space: str = ""
    max_used_space: str = ""
    min_free_space: str = ""
    keep_duration: str = ""
    filter: Filter = []
    all: bool = False


class GcOption(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="camel"):
    """Settings for cleaning the cache after builds."""

    enabled: bool = True
    policy: list[PolicyOption] = []
    default_keep_storage: str = ""
    default_reserved_space: str = ""
    default_max_used_space: str = ""
    default_min_free_space: str = ""


class EntitlementsOption(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="kebab"):
    """Rights that clients may grant to build steps (`docker build --allow`)."""

    network_host: bool = True
    security_insecure: bool = False


class BuilderOption(msgspec.Struct, frozen=True, forbid_unknown_fields=True, rename="kebab"):
    """The key's values, with Docker's names, except for our own limits."""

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


def builder_settings(option: BuilderOption) -> BuilderSettings:
    """Return the engine's settings. Errors: InvalidArgument."""
    return BuilderSettings(
        step_memory_bytes=_memory_bytes("step-memory", option.step_memory),
        step_cpus=_cpus("step-cpus", option.step_cpus),
        step_pids=option.step_pids,
        step_timeout_s=_span_ns("step-timeout", option.step_timeout) // 10**9,
        build_timeout_s=_span_ns("build-timeout", option.build_timeout) // 10**9,
        build_limits=CgroupLimits(
            memory_bytes=_memory_bytes("build-memory", option.build_memory),
            cpus=_cpus("build-cpus", option.build_cpus),
            pids=option.build_pids,
        ),
        allows_host_network=option.entitlements.network_host,
        allows_insecure=option.entitlements.security_insecure,
        rules=_rules(option.gc),
    )


def _memory_bytes(key: str, text: str) -> int:
    found = _bytes(text)
    if 0 < found < _LEAST_MEMORY_BYTES:
        raise InvalidArgument(f"builder: {key} must be at least 6MB")
    return found


def _cpus(key: str, cpus: float) -> float:
    if cpus and cpus < _LEAST_CPUS:
        raise InvalidArgument(f"builder: {key} must be at least {_LEAST_CPUS}")
    return cpus


def _rules(gc: GcOption) -> tuple[PruneRule, ...] | None:
    if not gc.enabled:
        return ()
    if gc.policy:
        return tuple(map(_rule, gc.policy))
    rule = PruneRule(
        reserved_bytes=_bytes(gc.default_reserved_space or gc.default_keep_storage),
        max_used_bytes=_bytes(gc.default_max_used_space),
        min_free_bytes=_bytes(gc.default_min_free_space),
    )
    return None if rule == PruneRule() else (rule,)


def _rule(policy: PolicyOption) -> PruneRule:
    filters = _filters(policy.filter)
    spans = [text for name in _UNUSED_FOR for text in filters.pop(name, [])]
    check_filters(filters)
    return PruneRule(
        filters=filters,
        all=policy.all,
        keep_ns=max(
            [
                _span_ns("keepDuration", policy.keep_duration),
                *(_span_ns("filter", it) for it in spans),
            ]
        ),
        reserved_bytes=_bytes(policy.reserved_space or policy.keep_storage),
        max_used_bytes=_bytes(policy.max_used_space),
        min_free_bytes=_bytes(policy.min_free_space),
    )


def _filters(given: Filter) -> dict[str, list[str]]:
    """Return the values by name, from `["unused-for=48h"]` or `{"unused-for": {"48h": true}}`."""
    if isinstance(given, Mapping):
        return {name: list(values) for name, values in given.items()}
    found: dict[str, list[str]] = {}
    for text in given:
        name, _, value = text.partition("=")
        found.setdefault(name, []).append(value.removeprefix("="))
    return found


def _bytes(text: str) -> int:
    found = _SIZE.fullmatch(text.strip()) if text else None
    if text and found is None:
        raise InvalidArgument(f"builder: invalid size: {text!r}")
    return int(found[1]) << _UNITS[found[2].lower()] if found else 0


def _span_ns(key: str, text: str) -> int:
    found = duration_ns(text) if text else 0
    if found is None:
        raise InvalidArgument(f"builder: {key}: invalid duration: {text!r}")
    return found
