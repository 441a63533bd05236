"""A node's disk and its broken paths."""

from __future__ import annotations

from dataclasses import replace

import pytest

from manager.health.core.reports import HealthReports
from skep.api.types.monitoring.node_health import BrokenPath, HealthReport, PathFault
from skep.api.types.monitoring.usage import UsageReport
from tests.unit.manager.monitoring.stats.harness import StatsHarness, sample


@pytest.mark.parametrize(
    ("total", "free", "disk"),
    [(100, 0, {"TotalBytes": 100, "FreeBytes": 0}), (0, 0, None), (100, 101, None)],
)
async def test_node_has_its_last_valid_disk(harness: StatsHarness, total, free, disk) -> None:
    harness.record("w1", UsageReport(node=sample(), disk_bytes=9, disk_free_bytes=5))
    harness.record("w1", UsageReport(node=sample(), disk_bytes=total, disk_free_bytes=free))

    assert (await harness.list_stats("nodes"))["host-w1"]["Disk"] == disk


async def test_broken_path_shows_at_both_of_its_nodes(harness: StatsHarness) -> None:
    health = HealthReports()
    paths = tuple(
        BrokenPath(node_id=node_id, address="10.0.0.9", fault=PathFault.BLOCKED, port=4789)
        for node_id in ("w2", "removed")
    )
    health.put("w1", HealthReport(broken_paths=paths))
    harness.cluster.env = replace(harness.cluster.env, health=lambda: health)

    nodes = await StatsHarness(harness.cluster).list_stats("nodes")

    assert [node["BrokenPathCount"] for node in nodes.values()] == [0, 1, 1]
    [path] = nodes["host-w2"]["BrokenPaths"]
    assert (path["From"], path["To"], path["Fault"]) == ("host-w1", "host-w2", "blocked")
    assert "open UDP port 4789" in path["Remedy"]
