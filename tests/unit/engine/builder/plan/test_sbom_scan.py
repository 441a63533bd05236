"""Plans that generate an SBOM."""

from __future__ import annotations

import pytest

from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.plan.steps import BuildPlan, LocalFiles, RunCommand, StepFiles
from tests.unit.engine.builder.plan.plans import image_config, make_plan

STAGES = "FROM a AS one\nRUN 1\nFROM b AS two\nRUN 2\nFROM scratch\nCOPY --from=one / /1\n"


def plan_with_sbom(text: str, **options: object) -> tuple[BuildPlan, RunCommand]:
    """Return a plan, and the command that scans its result."""
    scanner = image_config(Entrypoint=["scan"], Cmd=["all"])
    plan = make_plan(text, {"scanner": scanner}, sbom_generator="scanner", **options)
    [last] = [step for step in plan.steps if step.id == plan.targets[0].sbom_step]
    assert isinstance(last.action, RunCommand)
    return plan, last.action


def bind_mounts(command: RunCommand) -> dict[str, object]:
    """Return the sources of the scanner's bind mounts, by target."""
    return {mount.target: mount.source for mount in command.mounts if mount.kind == "bind"}


def test_generator_mounts_the_result_read_only() -> None:
    """Source: BuildKit's SBOM scanning protocol."""
    plan, command = plan_with_sbom("FROM busybox\nRUN make\n")

    rootfs_step = plan.targets[0].rootfs_step
    assert rootfs_step is not None
    assert command.arguments == ("scan", "all")
    assert bind_mounts(command) == {"/run/src/core/sbom": StepFiles(rootfs_step)}
    assert all(mount.read_only for mount in command.mounts if mount.kind == "bind")
    assert {
        "BUILDKIT_SCAN_DESTINATION=/run/out",
        "BUILDKIT_SCAN_SOURCE=/run/src/core/sbom",
    } <= set(command.environment)


@pytest.mark.parametrize(
    ("argument", "build_args", "expected"),
    [
        ("BUILDKIT_SBOM_SCAN_STAGE", {}, set()),
        ("BUILDKIT_SBOM_SCAN_STAGE=true", {}, {"sbom-one"}),
        ("BUILDKIT_SBOM_SCAN_STAGE=one,two", {}, {"sbom-one"}),
        ("BUILDKIT_SBOM_SCAN_STAGE=two", {}, set()),
        ("BUILDKIT_SBOM_SCAN_STAGE=true", {"BUILDKIT_SBOM_SCAN_STAGE": "false"}, set()),
        ("BUILDKIT_SBOM_SCAN_CONTEXT=true", {}, {"sbom-context"}),
    ],
)
def test_scan_args_add_stages_and_context(
    argument: str, build_args: dict[str, str], expected: set[str]
) -> None:
    """Source: docker's documentation of SBOM attestations, "Arguments"."""
    _, command = plan_with_sbom(f"ARG {argument}\n{STAGES}", build_args=build_args)

    extras = {path: source for path, source in bind_mounts(command).items() if "/extras/" in path}
    assert {f"/run/src/extras/{name}" for name in expected} == set(extras)
    if "sbom-context" in expected:
        assert list(extras.values()) == [LocalFiles("context")]


def test_stage_arg_scans_only_that_stage() -> None:
    text = "FROM a AS one\nFROM one AS two\nARG BUILDKIT_SBOM_SCAN_STAGE=1\nRUN 2\nFROM two\n"

    _, command = plan_with_sbom(text)

    assert list(bind_mounts(command)) == ["/run/src/core/sbom", "/run/src/extras/sbom-two"]


def test_generator_without_a_command_is_rejected() -> None:
    with pytest.raises(DockerfileError, match="scanner:latest has no command"):
        make_plan("FROM busybox\n", {"scanner": image_config()}, sbom_generator="scanner")


def test_no_sbom_step_by_default() -> None:
    assert make_plan("FROM busybox\nRUN make\n").targets[0].sbom_step is None
