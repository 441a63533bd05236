"""The operator's build limits cover all steps together, and end with the build's cgroup."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.executor.cgroup_limits import CgroupLimits
from engine.builder.plan.options import StepLimits
from engine.settings import BuilderSettings
from tests.integration.node.builder.harness import BuildHarness, StageBuilder, running_builder
from tests.integration.node.conftest import new_node, with_busybox

CGROUP_ROOT = Path("/sys/fs/cgroup")


def make_parallel_stages(harness: BuildHarness, script: str) -> list[StageBuilder]:
    """Return two stages that run the same script concurrently."""
    return [harness.new_stage(name).run(f"{script} # {name}") for name in ("a", "b")]


def glob_cgroups(pattern: str) -> list[Path]:
    """Return the matching paths in all cgroup hierarchies."""
    return [*CGROUP_ROOT.glob(pattern), *CGROUP_ROOT.glob(f"*/{pattern}")]


async def test_steps_share_the_memory_limit_of_their_build() -> None:
    hold = "dd if=/dev/zero of=/dev/shm/held bs=1M count=40"
    settings = BuilderSettings(build_limits=CgroupLimits(memory_bytes=64 << 20))
    async with running_builder(builder=settings) as harness:
        await harness.solve(harness.new_stage().run(hold))

        with pytest.raises(DockerfileError, match="exit code: 137"):
            await harness.solve(*make_parallel_stages(harness, f"{hold} && exec sleep 1000"))

        assert harness.leftovers()["cgroups"] == []


async def test_steps_share_the_pids_limit_of_their_build() -> None:
    fork = "for n in $(seq 40); do sleep 1000 & done"
    async with running_builder(
        builder=BuilderSettings(build_limits=CgroupLimits(pids=70))
    ) as harness:
        await harness.solve(harness.new_stage().run(fork))

        with pytest.raises(DockerfileError, match="exit code"):
            await harness.solve(*make_parallel_stages(harness, f"{fork}; wait"))

        assert "can't fork" in harness.output()


async def test_client_cpu_quota_is_capped_by_the_build_limit() -> None:
    async with running_builder(
        builder=BuilderSettings(build_limits=CgroupLimits(cpus=0.5))
    ) as harness:
        await harness.solve(
            harness.new_stage().run("true"), limits=StepLimits(cpu_quota_us=200_000)
        )

        async with harness.job() as job:
            cgroup = job.executor.host_config.CgroupParent.lstrip("/")
            files = [
                *glob_cgroups(f"{cgroup}/cpu.max"),
                *glob_cgroups(f"{cgroup}/cpu.cfs_quota_us"),
            ]
            assert {file.read_text().split()[0] for file in files} == {"50000"}


def test_build_cgroup_of_a_killed_daemon_is_removed_at_the_next_start(tmp_path: Path) -> None:
    node = new_node()
    (node.root / "daemon.json").write_text(json.dumps({"builder": {"build-pids": 100}}))
    (tmp_path / "Dockerfile").write_text("FROM busybox\nRUN echo $((6 * 7)); sleep 1000\n")
    with with_busybox(node):
        lines = node.api().api.build(str(tmp_path), decode=True)
        assert any(line.get("stream") == "42\n" for line in lines)
        (marker,) = (node.root / "exec/build-groups").iterdir()
        assert glob_cgroups(f"skep/{marker.name}")

        node.kill()
        node.start()

        assert glob_cgroups(f"skep/{marker.name}") + list(marker.parent.iterdir()) == []
