"""The operator's limits hold for all steps of a build together, and their groups go with it."""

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

GROUPS = Path("/sys/fs/cgroup")


def twins(harness: BuildHarness, script: str) -> list[StageBuilder]:
    """Return two stages that run a script side by side."""
    return [harness.chain(name).run(f"{script} # {name}") for name in ("a", "b")]


def groups(pattern: str) -> list[Path]:
    """Return the matching paths in all hierarchies."""
    return [*GROUPS.glob(pattern), *GROUPS.glob(f"*/{pattern}")]


async def test_steps_share_the_memory_of_their_build() -> None:
    hold = "dd if=/dev/zero of=/dev/shm/held bs=1M count=40"
    operator = BuilderSettings(build_limits=CgroupLimits(memory_bytes=64 << 20))
    async with running_builder(builder=operator) as harness:
        await harness.solve(harness.chain().run(hold))

        with pytest.raises(DockerfileError, match="exit code: 137"):
            await harness.solve(*twins(harness, f"{hold} && exec sleep 1000"))

        assert [] == harness.leftovers()["cgroups"]


async def test_steps_share_the_processes_of_their_build() -> None:
    fork = "for n in $(seq 40); do sleep 1000 & done"
    async with running_builder(
        builder=BuilderSettings(build_limits=CgroupLimits(pids=70))
    ) as harness:
        await harness.solve(harness.chain().run(fork))

        with pytest.raises(DockerfileError, match="exit code"):
            await harness.solve(*twins(harness, f"{fork}; wait"))

        assert "can't fork" in harness.output()


async def test_a_client_gets_no_more_processors_than_the_build_has() -> None:
    async with running_builder(
        builder=BuilderSettings(build_limits=CgroupLimits(cpus=0.5))
    ) as harness:
        await harness.solve(harness.chain().run("true"), limits=StepLimits(cpu_quota_us=200_000))

        async with harness.job() as job:
            group = job.executor.host_config.CgroupParent.lstrip("/")
            files = [*groups(f"{group}/cpu.max"), *groups(f"{group}/cpu.cfs_quota_us")]
            assert {"50000"} == {file.read_text().split()[0] for file in files}


def test_the_group_of_a_killed_daemons_build_goes_at_the_next_start(tmp_path: Path) -> None:
    node = new_node()
    (node.root / "daemon.json").write_text(json.dumps({"builder": {"build-pids": 100}}))
    (tmp_path / "Dockerfile").write_text("FROM busybox\nRUN echo $((6 * 7)); sleep 1000\n")
    with with_busybox(node):
        lines = node.api().api.build(str(tmp_path), decode=True)
        assert any("42\n" == line.get("stream") for line in lines)
        (note,) = (node.root / "exec/build-groups").iterdir()
        assert groups(f"skep/{note.name}")

        node.kill()
        node.start()

        assert [] == groups(f"skep/{note.name}") + list(note.parent.iterdir())
