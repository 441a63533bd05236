"""Plans with a step that lists packages."""

from __future__ import annotations

import pytest

from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.plan.steps import BuildPlan, LocalFiles, RunCommand, StepFiles
from tests.unit.engine.builder.plan.plans import image, planned

STAGES = "FROM a AS one\nRUN 1\nFROM b AS two\nRUN 2\nFROM scratch\nCOPY --from=one / /1\n"


def scanned(text: str, **options: object) -> tuple[BuildPlan, RunCommand]:
    """Return a plan, and the command that scans its result."""
    scanner = image(Entrypoint=["scan"], Cmd=["all"])
    plan = planned(text, {"scanner": scanner}, sbom_generator="scanner", **options)
    [last] = [step for step in plan.steps if step.id == plan.targets[0].sbom_step]
    assert isinstance(last.action, RunCommand)
    return plan, last.action


def shown(command: RunCommand) -> dict[str, object]:
    """Return the trees that a generator is shown, by place."""
    return {each.target: each.source for each in command.mounts if each.kind == "bind"}


def test_generator_reads_the_result_and_cannot_change_it() -> None:
    """Source: BuildKit's SBOM scanning protocol."""
    plan, command = scanned("FROM busybox\nRUN make\n")

    tree = plan.targets[0].rootfs_step
    assert tree is not None
    assert ("scan", "all") == command.arguments
    assert {"/run/src/core/sbom": StepFiles(tree)} == shown(command)
    assert all(each.read_only for each in command.mounts if each.kind == "bind")
    assert {
        "BUILDKIT_SCAN_DESTINATION=/run/out",
        "BUILDKIT_SCAN_SOURCE=/run/src/core/sbom",
    } <= set(command.environment)


@pytest.mark.parametrize(
    ("argument", "given", "expected"),
    [
        ("BUILDKIT_SBOM_SCAN_STAGE", {}, set()),
        ("BUILDKIT_SBOM_SCAN_STAGE=true", {}, {"sbom-one"}),
        ("BUILDKIT_SBOM_SCAN_STAGE=one,two", {}, {"sbom-one"}),
        ("BUILDKIT_SBOM_SCAN_STAGE=two", {}, set()),
        ("BUILDKIT_SBOM_SCAN_STAGE=true", {"BUILDKIT_SBOM_SCAN_STAGE": "false"}, set()),
        ("BUILDKIT_SBOM_SCAN_CONTEXT=true", {}, {"sbom-context"}),
    ],
)
def test_dockerfile_says_what_else_is_scanned(
    argument: str, given: dict[str, str], expected: set[str]
) -> None:
    """Source: docker's documentation of SBOM attestations, "Arguments"."""
    _, command = scanned(f"ARG {argument}\n{STAGES}", build_args=given)

    extras = {place: source for place, source in shown(command).items() if "/extras/" in place}
    assert {f"/run/src/extras/{name}" for name in expected} == set(extras)
    if "sbom-context" in expected:
        assert [LocalFiles("context")] == list(extras.values())


def test_argument_of_one_stage_is_for_that_stage() -> None:
    text = "FROM a AS one\nFROM one AS two\nARG BUILDKIT_SBOM_SCAN_STAGE=1\nRUN 2\nFROM two\n"

    _, command = scanned(text)

    assert ["/run/src/core/sbom", "/run/src/extras/sbom-two"] == list(shown(command))


def test_image_without_a_command_is_no_generator() -> None:
    with pytest.raises(DockerfileError, match="scanner:latest has no command"):
        planned("FROM busybox\n", {"scanner": image()}, sbom_generator="scanner")


def test_without_a_wish_nothing_is_scanned() -> None:
    assert planned("FROM busybox\nRUN make\n").targets[0].sbom_step is None
