"""What steps may do: only what client and operator both allow."""

from __future__ import annotations

import pytest

from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.plan.options import StepLimits
from engine.settings import BuilderSettings
from tests.integration.node.builder.harness import running_builder

CAPABILITIES = "grep CapEff /proc/self/status"


@pytest.mark.parametrize(
    ("operator", "client"),
    [(BuilderSettings(), True), (BuilderSettings(allows_insecure=True), False)],
)
async def test_all_rights_need_the_word_of_both(operator: BuilderSettings, client: bool) -> None:
    async with running_builder(builder=operator) as harness:
        with pytest.raises(DockerfileError, match=r"security\.insecure is not allowed"):
            await harness.solve(
                harness.chain().run("true", is_privileged=True), allow_insecure=client
            )


async def test_a_step_with_all_rights_has_them_and_others_have_not() -> None:
    async with running_builder(builder=BuilderSettings(allows_insecure=True)) as harness:
        own = harness.chain().run(CAPABILITIES, is_privileged=True).run(f"{CAPABILITIES}; true")

        await harness.solve(own, allow_insecure=True)

        first, second = harness.output().splitlines()
        assert int(first.split()[1], 16) > int(second.split()[1], 16) == 0xA80425FB


async def test_the_hosts_network_is_there_where_it_is_allowed() -> None:
    script = "test -e /sys/class/net/{}"
    async with running_builder() as harness:
        stage = harness.chain().run(script.format(harness.settings.bridge), network="host")

        await harness.solve(stage, allow_host_network=True)


async def test_limits_of_memory_hold() -> None:
    async with running_builder() as harness:
        greedy = harness.chain().run("dd if=/dev/zero of=/dev/null bs=64M count=1")

        with pytest.raises(DockerfileError, match="exit code: 137"):
            await harness.solve(greedy, limits=StepLimits(memory_bytes=16 << 20))


async def test_limits_of_the_operator_hold_whatever_the_client_asks() -> None:
    operator = BuilderSettings(step_memory_bytes=32 << 20, step_cpus=0.5, step_pids=20)
    asked = StepLimits(memory_bytes=1 << 30, cpu_quota_us=200_000)
    async with running_builder(builder=operator) as harness:
        quota = "cd /sys/fs/cgroup; cat cpu.max cpu/cpu.cfs_quota_us | grep -w 50000"
        greedy = harness.chain().run("dd if=/dev/zero of=/dev/null bs=64M count=1")
        forking = harness.chain().run("for n in $(seq 40); do sleep 99 & done")

        await harness.solve(harness.chain().run(quota), limits=asked)
        with pytest.raises(DockerfileError, match="exit code: 137"):
            await harness.solve(greedy, limits=asked)
        with pytest.raises(DockerfileError, match="exit code"):
            await harness.solve(forking, limits=asked)
        assert "can't fork" in harness.output()
