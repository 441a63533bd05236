"""What steps may do: only what client and operator both allow."""

from __future__ import annotations

import pytest

from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.plan.options import StepLimits
from engine.settings import BuilderSettings
from tests.integration.node.builder.harness import build_bed

CAPABILITIES = "grep CapEff /proc/self/status"


@pytest.mark.parametrize(
    ("operator", "client"),
    [(BuilderSettings(), True), (BuilderSettings(allows_insecure=True), False)],
)
async def test_all_rights_need_the_word_of_both(operator: BuilderSettings, client: bool) -> None:
    async with build_bed(builder=operator) as bed:
        with pytest.raises(DockerfileError, match=r"security\.insecure is not allowed"):
            await bed.solve(bed.chain().run("true", is_privileged=True), allow_insecure=client)


async def test_a_step_with_all_rights_has_them_and_others_have_not() -> None:
    async with build_bed(builder=BuilderSettings(allows_insecure=True)) as bed:
        own = bed.chain().run(CAPABILITIES, is_privileged=True).run(f"{CAPABILITIES}; true")

        await bed.solve(own, allow_insecure=True)

        first, second = bed.output().splitlines()
        assert int(first.split()[1], 16) > int(second.split()[1], 16) == 0xA80425FB


async def test_the_hosts_network_is_there_where_it_is_allowed() -> None:
    script = "test -e /sys/class/net/{}"
    async with build_bed() as bed:
        stage = bed.chain().run(script.format(bed.settings.bridge), network="host")

        await bed.solve(stage, allow_host_network=True)


async def test_limits_of_memory_hold() -> None:
    async with build_bed() as bed:
        greedy = bed.chain().run("dd if=/dev/zero of=/dev/null bs=64M count=1")

        with pytest.raises(DockerfileError, match="exit code: 137"):
            await bed.solve(greedy, limits=StepLimits(memory_bytes=16 << 20))


async def test_limits_of_the_operator_hold_whatever_the_client_asks() -> None:
    operator = BuilderSettings(step_memory_bytes=32 << 20, step_cpus=0.5, step_pids=20)
    asked = StepLimits(memory_bytes=1 << 30, cpu_quota_us=200_000)
    async with build_bed(builder=operator) as bed:
        quota = "cd /sys/fs/cgroup; cat cpu.max cpu/cpu.cfs_quota_us | grep -w 50000"
        greedy = bed.chain().run("dd if=/dev/zero of=/dev/null bs=64M count=1")
        forking = bed.chain().run("for n in $(seq 40); do sleep 99 & done")

        await bed.solve(bed.chain().run(quota), limits=asked)
        with pytest.raises(DockerfileError, match="exit code: 137"):
            await bed.solve(greedy, limits=asked)
        with pytest.raises(DockerfileError, match="exit code"):
            await bed.solve(forking, limits=asked)
        assert "can't fork" in bed.output()
