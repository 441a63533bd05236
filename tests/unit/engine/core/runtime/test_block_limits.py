"""Block-device limits of running containers."""

from __future__ import annotations

import pytest

from engine.core.runtime.block_limits import cgroup_writes, with_removed_limits

DISK = {"major": 8, "minor": 0}
OTHER = {"major": 8, "minor": 16}


def test_a_device_that_is_not_limited_any_more_is_set_to_none() -> None:
    """The kernel keeps what nobody changes."""
    before = {"blockIO": {"throttleReadBpsDevice": [{**DISK, "rate": 5}, {**OTHER, "rate": 6}]}}
    after = {"cpu": {}, "blockIO": {"throttleReadBpsDevice": [{**DISK, "rate": 7}]}}

    found = with_removed_limits(before, after)

    assert [{**DISK, "rate": 7}, {**OTHER, "rate": 0}] == found["blockIO"]["throttleReadBpsDevice"]
    assert {"cpu": {}} == with_removed_limits({}, {"cpu": {}})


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
def test_each_limit_is_a_line_of_a_file(*, unified: bool, lines: list[tuple[str, str]]) -> None:
    """Both versions of control groups."""
    block = {
        "throttleReadBpsDevice": [{**DISK, "rate": 7}],
        "throttleWriteIOPSDevice": [{**DISK, "rate": 0}],
    }

    assert lines == list(cgroup_writes(block, unified=unified))
