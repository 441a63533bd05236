"""Find a container's counter files from /proc/PID/cgroup."""

from __future__ import annotations

from pathlib import Path

from engine.runtime.adapters.stats_files import parse_counter_paths

ID = "c" * 64
GROUPS = Path("/sys/fs/cgroup")


def test_cgroup_v1_files_are_found_in_each_hierarchy() -> None:
    """Controllers that share a hierarchy are found by either name."""
    text = f"5:cpu,cpuacct:/skep/{ID}\n4:memory:/skep/{ID}\n0::/other\n"

    files = parse_counter_paths(text, ID)

    assert files["cpuacct.usage"] == GROUPS / "cpuacct/skep" / ID / "cpuacct.usage"
    assert files["cpu.stat"] == GROUPS / "cpu/skep" / ID / "cpu.stat"
    assert files["memory.stat"] == GROUPS / "memory/skep" / ID / "memory.stat"


def test_cgroup_v2_uses_the_container_cgroup_of_a_nested_process() -> None:
    """In a container, systemd moves itself to init.scope."""
    files = parse_counter_paths(f"0::/system.slice/skep-{ID}.scope/init.scope\n", ID)

    group = GROUPS / f"system.slice/skep-{ID}.scope"
    assert files["memory.current"] == group / "memory.current"
