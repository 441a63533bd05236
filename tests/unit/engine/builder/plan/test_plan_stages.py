"""Bases of stages (images, stages, named contexts), and the settings that stages inherit."""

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
from tests.unit.engine.builder.plan.plans import (
    MACHINE,
    history,
    image_config,
    make_plan,
    plan_target,
    step_names,
)


def use_image(name: str) -> UseImage:
    """Return the action that uses an image."""
    return UseImage(reference=f"docker.io/library/{name}", chain_ids=(f"{name} for linux/amd64",))


def test_stage_inherits_from_its_parent_stage():
    target = plan_target(
        'FROM base AS a\nARG X=1\nENV Y=2\nWORKDIR /w\nCMD ["a"]\nONBUILD RUN b\n'
        "FROM a\nWORKDIR x\nRUN c\n"
    )

    config = target.config.config
    assert (config.Env, config.WorkingDir, config.Cmd) == (["PATH=/bin", "Y=2"], "/w/x", ["a"])
    assert not config.OnBuild
    assert history(target)[-1] == "RUN |1 X=1 /bin/sh -c c # buildkit"


def test_onbuild_triggers_run_first_and_add_dependencies():
    base = image_config(OnBuild=["COPY --from=tools /t /t", "RUN t $A"])

    plan = make_plan("FROM other AS tools\nFROM base\nRUN own\n", {"base": base})

    assert step_names(plan) == [
        "[tools 1/1] FROM docker.io/library/other:latest",
        "[stage-1 1/4] FROM docker.io/library/base:latest",
        "[stage-1 2/4] ONBUILD COPY --from=tools /t /t",
        "[stage-1 3/4] ONBUILD RUN t $A",
        "[stage-1 4/4] RUN own",
    ]
    assert not plan.targets[0].config.config.OnBuild


def test_invalid_trigger_is_reported_at_the_from_line():
    with pytest.raises(DockerfileError, match="unknown instruction: NO") as caught:
        make_plan("# one\nFROM base\n", {"base": image_config(OnBuild=["NO way"])})

    assert caught.value.lines == (LineRange(2, 2),)


@pytest.mark.parametrize(
    ("name", "action"),
    [
        ("0", "StepFiles"),
        ("A", "StepFiles"),
        ("folder", LocalFiles("folder")),
        ("repo", GitFiles("https://example.com/r.git#main")),
        ("file", RemoteFile("https://example.com/f")),
        ("other", use_image("real:2")),
        ("image:3", use_image("image:3")),
        ("scratch", UseImage(reference="scratch", chain_ids=())),
    ],
)  # fmt: skip
def test_copy_reads_stages_contexts_and_images(name: str, action):
    plan = make_plan(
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
        source_step = next(step for step in plan.steps if step.id == source.step)
        assert action in {"StepFiles", source_step.action}
    else:
        assert source == action


def test_a_named_context_replaces_a_whole_stage():
    plan = make_plan(
        "FROM base AS a\nRUN a\nFROM a\nRUN b\n", named_contexts={"a": "docker-image://other"}
    )

    assert step_names(plan) == [
        "[a 1/1] FROM docker.io/library/other:latest",
        "[stage-1 1/1] RUN b",
    ]


def test_platform_specific_named_context_takes_precedence():
    plan = make_plan(
        "FROM base\n",
        named_contexts={"base": "docker-image://any", "base::linux/amd64": "docker-image://own"},
    )

    assert step_names(plan) == ["[1/1] FROM docker.io/library/own:latest"]


def test_local_context_can_be_a_base():
    plan = make_plan("FROM rootfs\nRUN a\n", named_contexts={"rootfs": "local:rootfs"})

    (target,) = plan.targets
    assert plan.steps[0].action == CopyFiles(parts=plan.steps[0].action.parts, destination="/")
    assert len(target.layers) == len(
        [entry for entry in target.config.history if not entry.empty_layer]
    )
    assert plan.local_paths == {"rootfs": ()}


def test_input_context_is_requested_by_its_key():
    plan = make_plan("FROM base\n", named_contexts={"base": "input:0-a"})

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
        make_plan(text)


def test_missing_image_is_requested_with_its_lines():
    file = parse_dockerfile(b"FROM a AS a\nFROM b\nCOPY --from=c \\\n  / /\nCOPY --from=a / /\n")

    plan = plan_build(file, BuildOptions(), {}, MACHINE)

    assert isinstance(plan, MissingImages)
    assert [(request.reference[18:], request.lines) for request in plan.requests] == [
        ("b:latest", LineRange(2, 2)),
        ("c:latest", LineRange(3, 4)),
        ("a:latest", LineRange(1, 1)),
    ]


def test_mount_from_stage_adds_a_dependency():
    plan = make_plan(
        "FROM base AS tools\nRUN t\nFROM base\nRUN --mount=from=tools,target=/t,source=x \\\n"
        "  --mount=type=cache,target=/c make\n"
    )

    run = plan.steps[-1].action
    assert isinstance(run, RunCommand)
    bind, cache = run.mounts
    assert (bind.source, bind.source_path) == (StepFiles(plan.steps[1].id), "/x")
    assert cache.source is None
