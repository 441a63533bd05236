"""The report of a full conntrack table, from the kernel's counters."""

import pytest

from agent.health.conntrack import ConntrackMonitor

HEADER = "entries  clashres found new invalid insert_failed drop early_drop\n"


@pytest.mark.parametrize(
    ("readings", "expected"),
    [
        ([(1000, 0), (1000, 3), (950, 3), (500, 3)], [False, True, True, False]),
        ([(1000, 7), (1000, 7)], [False, False]),  # it makes room by dropping idle entries
        ([(10, 0), (10, 3)], [False, False]),  # clashes of two entries count as drops too
    ],
)
async def test_table_is_reported_while_it_is_full_and_has_dropped(tmp_path, readings, expected):
    for folder in ("sys/net/netfilter", "net/stat"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "sys/net/netfilter/nf_conntrack_max").write_text("1000\n")
    monitor, results = ConntrackMonitor(tmp_path), []

    for entries, drops in readings:
        rows = (f"{entries:08x}  0 0 0 0 0 {count:08x} 0\n" for count in (0, drops))
        (tmp_path / "net/stat/nf_conntrack").write_text(HEADER + "".join(rows))
        results.append(bool(await monitor.check()))

    assert results == expected


async def test_kernel_without_conntrack_has_no_problem(tmp_path):
    assert await ConntrackMonitor(tmp_path).check() == []
