"""Which kept logs give way."""

import pytest

from agent.host.core.disk_space import DiskSpace
from agent.kept_logs.core.retention import (
    MAX_LOGS,
    StoredLog,
    choose_evictions,
    compute_limit_bytes,
    is_within_limit,
)
from agent.kept_logs.core.task_log import TaskLog

SMALL = 8192  # the space that a log of one block takes
MIB, GIB = 1 << 20, 1 << 30


def build_logs(services):
    """Return one small log for each `OWNER/SERVICE`, oldest first."""
    return [
        StoredLog(
            TaskLog(
                container_id="",
                task_id="",
                owner=name.partition("/")[0],
                service_name=name,
                removed_ns=number,
            ),
            ((".log", 100),),
        )
        for number, name in enumerate(services)
    ]


def evict(services, limit_bytes):
    return [log.task.removed_ns for log in choose_evictions(build_logs(services), limit_bytes)]


def test_oldest_logs_go_first_among_equal_services():
    assert evict(["a/web", "b/db", "a/web", "b/db", "a/web", "b/db"], 3 * SMALL) == [0, 1, 2]


def test_noisy_service_evicts_only_its_own_logs():
    assert evict(["a/db", "b/db", *["a/web"] * 20], 10 * SMALL) == [*range(2, 14)]


def test_stack_with_many_services_evicts_only_its_own_logs():
    assert evict(["a/db", "a/db", *(f"b/{n}" for n in range(20))], 10 * SMALL) == [*range(2, 14)]


def test_number_of_logs_is_limited():
    limit_bytes = MAX_LOGS * MIB

    assert evict(["a/job"] * (MAX_LOGS + 2), limit_bytes) == [0, 1]
    assert not is_within_limit(MAX_LOGS + 2, (MAX_LOGS + 2) * SMALL, limit_bytes)


@pytest.mark.parametrize(
    ("space", "expected"),
    [
        (DiskSpace(100 * GIB, 4 * GIB), GIB),
        (DiskSpace(100 * GIB, 3 * GIB - 100 * MIB), 400 * MIB),
        (DiskSpace(100 * GIB, 0), 16 * MIB),
        (DiskSpace(100 * GIB, 50 * GIB, 1_000_000, 10), 16 * MIB),
        (DiskSpace(0, 0), GIB),
    ],
)
def test_limit_shrinks_by_the_space_that_the_disk_lacks(space, expected):
    assert compute_limit_bytes(GIB, 500 * MIB, space) == expected
