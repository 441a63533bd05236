"""The daemon's metrics keep their names, types and labels."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

from prometheus_client.parser import text_string_to_metric_families

from agent.metrics.prometheus import NodeCollector
from skep.api.types.monitoring.node_health import BrokenPath, HealthReport, NodeProblem, PathFault

COUNTS = SimpleNamespace(running=3, paused=2, stopped=1)


def scrape(data_root: Path, certificate_expiry_s: float) -> list[tuple]:
    text = NodeCollector(data_root, COUNTS, certificate_expiry_s).render().decode()
    return [
        (family.type, sample.name, sample.labels, sample.value)
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    ]


def test_names_types_and_escaped_labels(tmp_path: Path) -> None:
    data_root = tmp_path / 'a "disk"\\ of\ntwo lines'
    data_root.mkdir()

    samples = scrape(data_root, 1_800_000_000.5)

    assert [sample[:3] for sample in samples[:5]] == [
        ("gauge", "skep_disk_size_bytes", {"path": str(data_root)}),
        ("gauge", "skep_disk_free_bytes", {"path": str(data_root)}),
        ("counter", "skep_daemon_cpu_seconds_total", {}),
        ("gauge", "skep_daemon_resident_memory_bytes", {}),
        ("gauge", "skep_daemon_open_fds", {}),
    ]
    assert samples[5:] == [
        ("gauge", "engine_daemon_container_states_containers", {"state": "running"}, 3),
        ("gauge", "engine_daemon_container_states_containers", {"state": "paused"}, 2),
        ("gauge", "engine_daemon_container_states_containers", {"state": "stopped"}, 1),
        ("gauge", "skep_certificate_end_timestamp_seconds", {}, 1_800_000_000.5),
    ]


def test_certificate_expiry_is_absent_outside_a_swarm(tmp_path: Path) -> None:
    assert not [sample for sample in scrape(tmp_path, 0) if "certificate" in sample[1]]


def test_daemon_starts_without_importing_prometheus_client() -> None:
    code = "import sys, agent.daemon; print({'prometheus_client'} & set(sys.modules))"

    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "set()\n"


def test_broken_paths_and_problems_are_counted(tmp_path: Path) -> None:
    report = HealthReport(
        broken_paths=(BrokenPath(node_id="n", address="", fault=PathFault.BLOCKED, port=4789),),
        problems=(NodeProblem(reason="clock-offset", message=""),),
    )

    lines = NodeCollector(tmp_path, COUNTS, 0, report).render().decode().splitlines()

    assert {
        'skep_broken_paths{fault="blocked"} 1.0',
        'skep_broken_paths{fault="silent"} 0.0',
        'skep_problems{reason="clock-offset"} 1.0',
    } <= set(lines)
