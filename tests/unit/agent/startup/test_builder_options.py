"""The key `builder` of daemon.json."""

from __future__ import annotations

from typing import Any

import pytest

from agent.startup.config import build_config
from agent.startup.engine_settings import InvalidConfiguration
from engine.builder.cache.core.usage import PruneRule
from engine.builder.executor.cgroup_limits import CgroupLimits
from engine.settings import BuilderSettings

HOUR_NS = 3600 * 10**9
GB = 1 << 30


def settings(**builder: Any) -> BuilderSettings:
    """Return the builder's settings for these options."""
    return build_config({"builder": builder}).settings.builder


def test_defaults_have_no_explicit_gc_rule() -> None:
    assert BuilderSettings() == build_config({}).settings.builder == settings(gc={"enabled": True})


def test_gc_can_be_disabled() -> None:
    assert settings(gc={"enabled": False}).rules == ()


def test_default_sizes_become_one_rule() -> None:
    gc = {"defaultKeepStorage": "20GB", "defaultMinFreeSpace": "5gb"}

    assert settings(gc=gc).rules == (PruneRule(reserved_bytes=20 * GB, min_free_bytes=5 * GB),)


@pytest.mark.parametrize(
    "filters",
    [["unused-for=48h", "type=regular"], {"unused-for": {"48h": True}, "type": ["regular"]}],
)
def test_each_policy_entry_becomes_rule(filters: Any) -> None:
    policy = [{"keepStorage": "1GB", "filter": filters}, {"maxUsedSpace": "2GB", "all": True}]

    assert settings(gc={"policy": policy}).rules == (
        PruneRule(filters={"type": ["regular"]}, keep_ns=48 * HOUR_NS, reserved_bytes=GB),
        PruneRule(all=True, max_used_bytes=2 * GB),
    )


def test_entitlements_and_step_timeout_are_read() -> None:
    result = settings(
        entitlements={"network-host": False, "security-insecure": True},
        **{"step-timeout": "1h30m"},
    )

    assert (
        result.allows_host_network, result.allows_insecure, result.step_timeout_s,
    ) == (False, True, 5400)  # fmt: skip


def test_build_limits_are_read() -> None:
    result = settings(
        **{"build-timeout": "2h", "build-memory": "8GB", "build-cpus": 1.5, "build-pids": 900}
    )

    limits = CgroupLimits(memory_bytes=8 * GB, cpus=1.5, pids=900)
    assert result == BuilderSettings(build_timeout_s=7200, build_limits=limits)


@pytest.mark.parametrize(
    ("invalid", "message"),
    [
        ({"gc": {"defaultKeepStorage": "much"}}, "invalid size: 'much'"),
        ({"step-memory": "512"}, "at least 6MB"),
        ({"build-memory": "512"}, "build-memory must be at least 6MB"),
        ({"build-cpus": 0.001}, "build-cpus must be at least 0.01"),
        ({"build-timeout": "soon"}, "build-timeout: invalid duration"),
        ({"step-cpus": -1}, "at least 0.01"),
        ({"step-timeout": "soon"}, "invalid duration: 'soon'"),
        ({"gc": {"policy": [{"filter": ["label=a"]}]}}, "invalid filter 'label'"),
        ({"gc": {"enable": True}}, "enable"),
    ],
)
def test_invalid_value_is_named(invalid: dict[str, Any], message: str) -> None:
    with pytest.raises(InvalidConfiguration, match=message):
        settings(**invalid)
