"""Resource limits: Docker's ranges, messages and defaults."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.runtime.core.kernel_features import KernelFeatures
from engine.runtime.core.oci_limits import (
    build_resources,
    check_limits,
    format_cpuset,
    parse_cpuset,
)
from skep.api.errors import InvalidArgument
from skep.api.types.containers import HostConfig, ThrottleDevice, Ulimit, WeightDevice

FEATURES = KernelFeatures(
    cgroup_version=2,
    controllers=frozenset({"cpu", "memory", "pids", "cpuset", "blkio"}),
    capabilities=frozenset(),
    cpus=2,
    memory_bytes=1 << 30,
    kernel=(6, 1),
    architecture="x86_64",
    online_cpus=frozenset({0, 1}),
)


@pytest.mark.parametrize(
    ("host", "message"),
    [
        (HostConfig(Memory=1 << 20), "Minimum memory limit allowed is 6MB"),
        (HostConfig(MemorySwap=1 << 30), "You should always set the Memory limit when using"),
        (HostConfig(Memory=8 << 20, MemorySwap=7 << 20), "Minimum memoryswap limit should be"),
        (HostConfig(NanoCpus=3 * 10**9), "Range of CPUs is from 0.01 to 2.00, as there are only 2"),
        (HostConfig(NanoCpus=10**9, CpuQuota=5000), "Nano CPUs and CPU Quota cannot both be set"),
        (HostConfig(CpuPeriod=10), "CPU cfs period can not be less than 1ms"),
        (HostConfig(CpusetCpus="0-4294967295"), "Invalid value 0-4294967295 for cpuset cpus"),
        (
            HostConfig(CpusetCpus="5"),
            "Requested CPUs are not available - requested 5, available: 0",
        ),
        (HostConfig(MemorySwappiness=101), "valid memory swappiness range is 0-100"),
        (HostConfig(BlkioDeviceReadBps=[ThrottleDevice("/x", -1)]), "invalid rate for device: /x"),
        (HostConfig(BlkioWeight=5), "Range of blkio weight is from 10 to 1000"),
        (HostConfig(OomScoreAdj=2000), "Invalid value 2000, range for oom score adj is"),
        (HostConfig(Ulimits=[Ulimit("nosuch", 1, 1)]), "invalid ulimit type: nosuch"),
        (HostConfig(DeviceCgroupRules=["x 1:2 rwm"]), "invalid device cgroup rule format"),
    ],
)
def test_limit_out_of_range_is_refused_with_dockers_message(host: HostConfig, message: str) -> None:
    with pytest.raises(InvalidArgument) as error:
        check_limits(host, FEATURES)

    assert message in error.value.message


def test_memory_swap_defaults_to_twice_the_memory() -> None:
    host, warnings = check_limits(HostConfig(Memory=64 << 20), FEATURES)

    assert (host.MemorySwap, warnings) == (128 << 20, [])
    assert build_resources(host, FEATURES, {})["memory"] == {"limit": 64 << 20, "swap": 128 << 20}


def test_device_weights_are_discarded_without_kernel_support() -> None:
    """Without BFQ in the kernel, the runtime would fail at the start."""
    requested = HostConfig(BlkioWeightDevice=[WeightDevice("/dev/sda", 100)])

    host, warnings = check_limits(requested, replace(FEATURES, has_blkio_weight=False))

    assert None is host.BlkioWeightDevice
    assert "Weight-device discarded" in warnings[0]


def test_cpus_become_a_quota() -> None:
    resources = build_resources(HostConfig(NanoCpus=1_500_000_000), FEATURES, {})

    assert resources == {"cpu": {"quota": 150_000, "period": 100_000}}


@pytest.mark.parametrize(
    ("cpus", "quota", "period"),
    [(10**7, 1000, 100_000), (5 * 10**6, 5000, 1_000_000), (1, 1000, 1_000_000)],
)
def test_tiny_cpu_limit_is_clamped_to_the_kernel_range(cpus: int, quota: int, period: int) -> None:
    """The shortest quota is 1 ms, the longest period 1 s."""
    host, _ = check_limits(HostConfig(NanoCpus=cpus), FEATURES)

    assert build_resources(host, FEATURES, {})["cpu"] == {"quota": quota, "period": period}


@given(st.text(max_size=30))
def test_parsed_cpuset_is_bounded_for_any_text(text: str) -> None:
    numbers = parse_cpuset(text)

    assert numbers is None or len(numbers) <= 8192


@given(st.frozensets(st.integers(0, 8191), min_size=1, max_size=50))
def test_cpuset_round_trips(numbers: frozenset[int]) -> None:
    assert numbers == parse_cpuset(format_cpuset(numbers))
