"""What an update makes of a host configuration, and what it must not."""

from __future__ import annotations

import pytest

from api.errors import Conflict, InvalidArgument
from api.types.containers import HostConfig, RestartPolicy, ThrottleDevice
from api.types.update import ContainerUpdateRequest
from api.versions import Version
from engine.core.containers.update import apply_update, without_ignored_fields


def test_what_is_not_asked_for_stays() -> None:
    """Zero and empty mean: leave it."""
    host = HostConfig(Memory=1 << 25, CpuShares=512, PidsLimit=5, CpusetCpus="0")

    after = apply_update(host, ContainerUpdateRequest(CpuShares=256))

    assert after == HostConfig(Memory=1 << 25, CpuShares=256, PidsLimit=5, CpusetCpus="0")


@pytest.mark.parametrize("asked", [0, -1, -2])
def test_a_limit_of_processes_is_lifted_by_zero_and_less(asked: int) -> None:
    """`docker update --pids-limit -1`."""
    after = apply_update(HostConfig(PidsLimit=5), ContainerUpdateRequest(PidsLimit=asked))

    assert after.PidsLimit == 0


def test_restart_policy_is_changed_when_named() -> None:
    """`docker update --restart always`."""
    host = HostConfig(RestartPolicy=RestartPolicy("no"))
    always = RestartPolicy("always")

    assert apply_update(host, ContainerUpdateRequest(RestartPolicy=always)).RestartPolicy == always
    assert apply_update(host, ContainerUpdateRequest()).RestartPolicy == RestartPolicy("no")


@pytest.mark.parametrize(
    ("version", "rates", "pids"),
    [((1, 39), None, None), ((1, 54), None, 7), ((1, 55), [ThrottleDevice("/dev/sda", 9)], 7)],
)
def test_old_versions_change_less(
    version: Version, rates: list[ThrottleDevice] | None, pids: int | None
) -> None:
    """Clients sent fields then that had no effect."""
    asked = ContainerUpdateRequest(PidsLimit=7, BlkioDeviceReadBps=[ThrottleDevice("/dev/sda", 9)])

    after = apply_update(HostConfig(), without_ignored_fields(asked, version))

    assert (rates, pids) == (after.BlkioDeviceReadBps, after.PidsLimit)


def test_an_empty_list_lifts_the_limits_of_all_devices() -> None:
    """An absent one leaves them."""
    host = HostConfig(BlkioDeviceReadIOps=[ThrottleDevice("/dev/sda", 9)])

    assert (
        [] == apply_update(host, ContainerUpdateRequest(BlkioDeviceReadIOps=[])).BlkioDeviceReadIOps
    )
    assert host == apply_update(host, ContainerUpdateRequest())


@pytest.mark.parametrize(
    ("host", "asked", "words"),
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
def test_contradictions_are_refused(
    host: HostConfig, asked: ContainerUpdateRequest, words: str
) -> None:
    """In Docker's words; 409 for what contradicts the container, 400 for the request itself."""
    with pytest.raises((Conflict, InvalidArgument), match=words) as refusal:
        apply_update(host, asked)

    assert (409 if host != HostConfig() else 400) == refusal.value.http
