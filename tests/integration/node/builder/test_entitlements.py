"""Entitlements and limits of steps: both the client and the operator must allow them."""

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
async def test_security_insecure_needs_consent_of_client_and_operator(
    operator: BuilderSettings, client: bool
) -> None:
    async with running_builder(builder=operator) as harness:
        with pytest.raises(DockerfileError, match=r"security\.insecure is not allowed"):
            await harness.solve(
                harness.new_stage().run("true", is_privileged=True), allow_insecure=client
            )


async def test_only_the_insecure_step_gets_all_capabilities() -> None:
    async with running_builder(builder=BuilderSettings(allows_insecure=True)) as harness:
        stage = (
            harness.new_stage().run(CAPABILITIES, is_privileged=True).run(f"{CAPABILITIES}; true")
        )

        await harness.solve(stage, allow_insecure=True)

        first, second = harness.output().splitlines()
        assert int(first.split()[1], 16) > int(second.split()[1], 16) == 0xA80425FB


async def test_network_host_works_with_its_entitlement() -> None:
    script = "test -e /sys/class/net/{}"
    async with running_builder() as harness:
        stage = harness.new_stage().run(script.format(harness.settings.bridge), network="host")

        await harness.solve(stage, allow_host_network=True)


async def test_step_memory_limit_is_enforced() -> None:
    async with running_builder() as harness:
        memory_hog = harness.new_stage().run("dd if=/dev/zero of=/dev/null bs=64M count=1")

        with pytest.raises(DockerfileError, match="exit code: 137"):
            await harness.solve(memory_hog, limits=StepLimits(memory_bytes=16 << 20))


async def test_operator_limits_override_client_limits() -> None:
    operator = BuilderSettings(step_memory_bytes=32 << 20, step_cpus=0.5, step_pids=20)
    client_limits = StepLimits(memory_bytes=1 << 30, cpu_quota_us=200_000)
    async with running_builder(builder=operator) as harness:
        quota = "cd /sys/fs/cgroup; cat cpu.max cpu/cpu.cfs_quota_us | grep -w 50000"
        memory_hog = harness.new_stage().run("dd if=/dev/zero of=/dev/null bs=64M count=1")
        forking = harness.new_stage().run("for n in $(seq 40); do sleep 99 & done")

        await harness.solve(harness.new_stage().run(quota), limits=client_limits)
        with pytest.raises(DockerfileError, match="exit code: 137"):
            await harness.solve(memory_hog, limits=client_limits)
        with pytest.raises(DockerfileError, match="exit code"):
            await harness.solve(forking, limits=client_limits)
        assert "can't fork" in harness.output()
