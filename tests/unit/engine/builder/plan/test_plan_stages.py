"""What stages stand on: images, one another, named contexts; and what images leave to them."""

from __future__ import annotations

import pytest

from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.instructions import LineRange
from engine.builder.dockerfile.parse import parse_dockerfile
from engine.builder.plan.options import BuildOptions
from engine.builder.plan.plan import plan_build
from engine.builder.plan.steps import (
    CopyFiles,
    GitFiles,
    LocalFiles,
    MissingImages,
    RemoteFile,
    RunCommand,
    StepFiles,
    UseImage,
)
from tests.unit.engine.builder.plan.plans import MACHINE, history, image, names, planned, target


def used(name: str) -> UseImage:
    """Return the step that brings an image."""
    return UseImage(reference=f"docker.io/library/{name}", chain_ids=(f"{name} for linux/amd64",))


def test_a_stage_inherits_from_the_stage_below():
    found = target(
        'FROM base AS a\nARG X=1\nENV Y=2\nWORKDIR /w\nCMD ["a"]\nONBUILD RUN b\n'
        "FROM a\nWORKDIR x\nRUN c\n"
    )

    config = found.config.config
    assert (config.Env, config.WorkingDir, config.Cmd) == (["PATH=/bin", "Y=2"], "/w/x", ["a"])
    assert not config.OnBuild
    assert history(found)[-1] == "RUN |1 X=1 /bin/sh -c c # buildkit"


def test_triggers_of_an_image_run_first_and_may_need_more():
    base = image(OnBuild=["COPY --from=tools /t /t", "RUN t $A"])

    plan = planned("FROM other AS tools\nFROM base\nRUN own\n", {"base": base})

    assert names(plan) == [
        "[tools 1/1] FROM docker.io/library/other:latest",
        "[stage-1 1/4] FROM docker.io/library/base:latest",
        "[stage-1 2/4] ONBUILD COPY --from=tools /t /t",
        "[stage-1 3/4] ONBUILD RUN t $A",
        "[stage-1 4/4] RUN own",
    ]
    assert not plan.targets[0].config.config.OnBuild


def test_a_bad_trigger_is_told_at_the_from():
    with pytest.raises(DockerfileError, match="unknown instruction: NO") as caught:
        planned("# one\nFROM base\n", {"base": image(OnBuild=["NO way"])})

    assert caught.value.lines == (LineRange(2, 2),)


@pytest.mark.parametrize(
    ("name", "action"),
    [
        ("0", "StepFiles"),
        ("A", "StepFiles"),
        ("folder", LocalFiles("folder")),
        ("repo", GitFiles("https://example.com/r.git#main")),
        ("file", RemoteFile("https://example.com/f")),
        ("other", used("real:2")),
        ("image:3", used("image:3")),
        ("scratch", UseImage(reference="scratch", chain_ids=())),
    ],
)  # fmt: skip
def test_copy_reads_stages_contexts_and_images(name: str, action):
    plan = planned(
        f"FROM base AS a\nRUN a\nFROM base\nCOPY --from={name} /x /\n",
        named_contexts={
            "folder": "local:folder",
            "repo": "https://example.com/r.git#main",
            "file": "https://example.com/f",
            "other": "docker-image://real:2",
        },
    )

    copy = plan.steps[-1].action
    assert isinstance(copy, CopyFiles)
    source = copy.parts[0].source
    if isinstance(source, StepFiles):
        read = next(step for step in plan.steps if step.id == source.step)
        assert action in {"StepFiles", read.action}
    else:
        assert source == action


def test_a_named_context_replaces_a_whole_stage():
    plan = planned(
        "FROM base AS a\nRUN a\nFROM a\nRUN b\n", named_contexts={"a": "docker-image://other"}
    )

    assert names(plan) == [
        "[a 1/1] FROM docker.io/library/other:latest",
        "[stage-1 1/1] RUN b",
    ]


def test_a_named_context_for_one_platform_comes_first():
    plan = planned(
        "FROM base\n",
        named_contexts={"base": "docker-image://any", "base::linux/amd64": "docker-image://own"},
    )

    assert names(plan) == ["[1/1] FROM docker.io/library/own:latest"]


def test_a_folder_can_be_a_base():
    plan = planned("FROM rootfs\nRUN a\n", named_contexts={"rootfs": "local:rootfs"})

    (made,) = plan.targets
    assert plan.steps[0].action == CopyFiles(parts=plan.steps[0].action.parts, destination="/")
    assert len(made.layers) == len([each for each in made.config.history if not each.empty_layer])
    assert plan.local_paths == {"rootfs": ()}


def test_a_linked_result_is_asked_for_by_its_key():
    plan = planned("FROM base\n", named_contexts={"base": "input:0-a"})

    assert plan.steps[0].action == UseImage(
        reference="input:0-a", chain_ids=("input:0-a for linux/amd64",)
    )


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (
            "FROM base\nCOPY --from=b / /\nFROM base AS b\nFROM base\nCOPY --from=0 / /\n",
            "defined before",
        ),
        ("FROM base AS a\nCOPY --from=a / /\n", "needs to be defined before current stage"),
        ("FROM base\nCOPY --from=7 / /\n", "invalid stage index 7"),
        ("FROM base\nCOPY --from=$X / /\n", "variable expansion is not supported for --from"),
        ("ARG X\nFROM $X\n", "should not be blank"),
        ("FROM --platform=$X base\n", "empty platform value"),
        ("FROM --platform=a/b/c/d base\n", "failed to parse platform a/b/c/d"),
        ("FROM UPPER\n", "must be lowercase"),
    ],
)
def test_bad_references_are_refused(text: str, message: str):
    with pytest.raises(DockerfileError, match=message):
        planned(text)


def test_a_missing_image_is_wanted_with_the_lines_that_name_it():
    file = parse_dockerfile(b"FROM a AS a\nFROM b\nCOPY --from=c \\\n  / /\nCOPY --from=a / /\n")

    plan = plan_build(file, BuildOptions(), {}, MACHINE)

    assert isinstance(plan, MissingImages)
    assert [(each.reference[18:], each.lines) for each in plan.requests] == [
        ("b:latest", LineRange(2, 2)),
        ("c:latest", LineRange(3, 4)),
        ("a:latest", LineRange(1, 1)),
    ]


def test_a_mount_brings_its_stage_along():
    plan = planned(
        "FROM base AS tools\nRUN t\nFROM base\nRUN --mount=from=tools,target=/t,source=x \\\n"
        "  --mount=type=cache,target=/c make\n"
    )

    run = plan.steps[-1].action
    assert isinstance(run, RunCommand)
    bind, cache = run.mounts
    assert (bind.source, bind.source_path) == (StepFiles(plan.steps[1].id), "/x")
    assert cache.source is None
