"""Block-device limits of running containers."""

from __future__ import annotations

import pytest

from engine.runtime.core.block_limits import iter_cgroup_writes, reset_removed_limits

DISK = {"major": 8, "minor": 0}
OTHER = {"major": 8, "minor": 16}


def test_removed_device_limit_is_reset_to_zero() -> None:
    """The kernel keeps a limit until it is overwritten."""
    before = {"blockIO": {"throttleReadBpsDevice": [{**DISK, "rate": 5}, {**OTHER, "rate": 6}]}}
    after = {"cpu": {}, "blockIO": {"throttleReadBpsDevice": [{**DISK, "rate": 7}]}}

    limits = reset_removed_limits(before, after)

    assert limits["blockIO"]["throttleReadBpsDevice"] == [{**DISK, "rate": 7}, {**OTHER, "rate": 0}]
    assert reset_removed_limits({}, {"cpu": {}}) == {"cpu": {}}


@pytest.mark.parametrize(
    ("unified", "lines"),
    [
        (True, [("io.max", "8:0 rbps=7"), ("io.max", "8:0 wiops=max")]),
        (
            False,
            [
                ("blkio.throttle.read_bps_device", "8:0 7"),
                ("blkio.throttle.write_iops_device", "8:0 0"),
            ],
        ),
    ],
)
def test_limits_become_cgroup_v1_and_v2_writes(
    *, unified: bool, lines: list[tuple[str, str]]
) -> None:
    block = {
        "throttleReadBpsDevice": [{**DISK, "rate": 7}],
        "throttleWriteIOPSDevice": [{**DISK, "rate": 0}],
    }

    assert lines == list(iter_cgroup_writes(block, unified=unified))
