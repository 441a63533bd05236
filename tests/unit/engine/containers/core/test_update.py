"""Apply `docker update` to a host configuration."""

from __future__ import annotations

import pytest

from engine.containers.core.update import apply_update, without_ignored_fields
from skep.api.errors import Conflict, InvalidArgument
from skep.api.types.containers import (
    ContainerUpdateRequest,
    HostConfig,
    RestartPolicy,
    ThrottleDevice,
)
from skep.api.versions import Version


def test_zero_and_empty_fields_are_unchanged() -> None:
    host = HostConfig(Memory=1 << 25, CpuShares=512, PidsLimit=5, CpusetCpus="0")

    after = apply_update(host, ContainerUpdateRequest(CpuShares=256))

    assert after == HostConfig(Memory=1 << 25, CpuShares=256, PidsLimit=5, CpusetCpus="0")


@pytest.mark.parametrize("requested", [0, -1, -2])
def test_pids_limit_is_removed_by_zero_or_less(requested: int) -> None:
    """`docker update --pids-limit -1`."""
    after = apply_update(HostConfig(PidsLimit=5), ContainerUpdateRequest(PidsLimit=requested))

    assert after.PidsLimit == 0


def test_restart_policy_is_changed_when_named() -> None:
    host = HostConfig(RestartPolicy=RestartPolicy("no"))
    always = RestartPolicy("always")

    assert apply_update(host, ContainerUpdateRequest(RestartPolicy=always)).RestartPolicy == always
    assert apply_update(host, ContainerUpdateRequest()).RestartPolicy == RestartPolicy("no")


@pytest.mark.parametrize(
    ("version", "rates", "pids"),
    [((1, 39), None, None), ((1, 54), None, 7), ((1, 55), [ThrottleDevice("/dev/sda", 9)], 7)],
)
def test_old_api_versions_ignore_newer_fields(
    version: Version, rates: list[ThrottleDevice] | None, pids: int | None
) -> None:
    """Clients of those versions sent the fields without effect."""
    requested = ContainerUpdateRequest(
        PidsLimit=7, BlkioDeviceReadBps=[ThrottleDevice("/dev/sda", 9)]
    )

    request, warnings = without_ignored_fields(requested, version)
    after = apply_update(HostConfig(), request)

    assert len(warnings) == [rates, pids].count(None)
    assert (rates, pids) == (after.BlkioDeviceReadBps, after.PidsLimit)


def test_empty_list_removes_all_device_limits() -> None:
    """An absent list leaves them unchanged."""
    host = HostConfig(BlkioDeviceReadIOps=[ThrottleDevice("/dev/sda", 9)])

    assert (
        apply_update(host, ContainerUpdateRequest(BlkioDeviceReadIOps=[])).BlkioDeviceReadIOps == []
    )
    assert host == apply_update(host, ContainerUpdateRequest())


@pytest.mark.parametrize(
    ("host", "requested", "message"),
    [
        (
            HostConfig(AutoRemove=True),
            ContainerUpdateRequest(RestartPolicy=RestartPolicy("always")),
            "Restart policy cannot be updated because AutoRemove is enabled for the container",
        ),
        (
            HostConfig(Memory=32 << 20, MemorySwap=64 << 20),
            ContainerUpdateRequest(Memory=128 << 20),
            "Memory limit should be smaller than already set memoryswap limit",
        ),
        (
            HostConfig(NanoCpus=10**9),
            ContainerUpdateRequest(CpuQuota=5000),
            "CPU Quota cannot be updated as NanoCPUs has already been set",
        ),
        (
            HostConfig(CpuPeriod=5000),
            ContainerUpdateRequest(NanoCpus=10**9),
            "Nano CPUs cannot be updated as CPU Period has already been set",
        ),
        (
            HostConfig(),
            ContainerUpdateRequest(NanoCpus=10**9, CpuQuota=5000),
            "Nano CPUs and CPU Quota cannot both be set",
        ),
    ],
)
def test_conflicting_updates_are_refused(
    host: HostConfig, requested: ContainerUpdateRequest, message: str
) -> None:
    """A conflict with the container gives 409; a conflict within the request gives 400."""
    with pytest.raises((Conflict, InvalidArgument), match=message) as refusal:
        apply_update(host, requested)

    assert (409 if host != HostConfig() else 400) == refusal.value.http
