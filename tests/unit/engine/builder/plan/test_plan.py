"""Plans of whole Dockerfiles. Step names and histories match BuildKit's."""

from __future__ import annotations

import pytest

from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.instructions import LineRange
from engine.builder.plan.steps import CopyFiles, MakeDirectory, RunCommand, UseImage
from skep.registry.core.manifest import OciPlatform
from tests.unit.engine.builder.plan.plans import (
    history,
    image_config,
    make_plan,
    plan_target,
    step_names,
)

TWO_STAGES = r"""ARG V=1
FROM base:1 AS build
ARG V
ARG W=w$V
ENV A=$V B="x y"
WORKDIR sub//dir/../x
RUN echo $A "$B"  &&   echo two \
   three
COPY --chown=app:app   f /f
ADD f g/
RUN <<EOF
echo one
echo two
EOF
RUN ["/bin/echo", "a b", "$A"]
FROM base:1
COPY --from=build /f /f2
WORKDIR /
COPY <<A <<"B" /h/
a $PATH
A
b $PATH
B
SHELL ["/bin/sh", "-ec"]
RUN cat <<X | wc -l
q
X
"""


def test_step_names_match_buildkit():
    names = step_names(make_plan(TWO_STAGES))

    assert names == [
        "[build 1/7] FROM docker.io/library/base:1",
        "[build 2/7] WORKDIR sub//dir/../x",
        '[build 3/7] RUN echo 1 "x y"  &&   echo two    three',
        "[build 4/7] COPY --chown=app:app   f /f",
        "[build 5/7] ADD f g/",
        "[build 6/7] RUN <<EOF (echo one...)",
        '[build 7/7] RUN ["/bin/echo", "a b", "1"]',
        "[stage-1 2/5] COPY --from=build /f /f2",
        "[stage-1 3/5] COPY <<A <<B /h/",
        "[stage-1 4/5] RUN cat <<X | wc -l",
    ]


def test_history_records_every_instruction_and_marks_empty_layers():
    target = plan_target(TWO_STAGES, target="build")

    assert history(target) == [
        "ARG V=1",
        "ARG W=w1",
        "ENV A=1 B=x y",
        "WORKDIR /sub/x",
        'RUN |2 V=1 W=w1 /bin/sh -c echo $A "$B"  &&   echo two    three # buildkit',
        "COPY --chown=app:app f /f # buildkit",
        "ADD f g/ # buildkit",
        "RUN |2 V=1 W=w1 /bin/sh -c echo one\necho two\n # buildkit",
        "RUN |2 V=1 W=w1 /bin/echo a b $A # buildkit",
    ]
    layers = [entry for entry in target.config.history if not entry.empty_layer]
    assert len(layers) == 1 + len(target.layers) == 7


def test_identical_steps_have_the_same_id_in_every_plan():
    first = make_plan("FROM base\nRUN make\n# a comment\nLABEL a=b\nRUN test\n")
    again = make_plan("FROM base\nRUN make\nRUN test\n")
    other = make_plan("FROM base\nENV A=1\nRUN make\nRUN test\n")

    assert [step.id for step in first.steps] == [step.id for step in again.steps]
    assert not {step.id for step in first.steps[1:]} & {step.id for step in other.steps}


def test_identical_stages_share_their_steps():
    plan = make_plan(
        "FROM base AS a\nRUN make\nFROM base AS b\nRUN make\nFROM a\nCOPY --from=b /x /\n"
    )

    assert step_names(plan) == [
        "[a 1/2] FROM docker.io/library/base:latest",
        "[a 2/2] RUN make",
        "[stage-2 1/1] COPY --from=b /x /",
    ]


def test_unused_stage_is_skipped():
    text = "FROM base AS a\nRUN a\nFROM missing AS b\nRUN b\nFROM a\nRUN c\n"

    plan = make_plan(text)

    assert [step.name.partition("] ")[2] for step in plan.steps[1:]] == ["RUN a", "RUN c"]
    assert len(plan.targets[0].layers) == 2


@pytest.mark.parametrize(("name", "last"), [("a", "RUN a"), ("A", "RUN a"), ("1", "RUN b")])
def test_target_is_selected_by_name_or_index(name: str, last: str):
    plan = make_plan("FROM base AS a\nRUN a\nFROM base\nRUN b\nFROM base\nRUN c\n", target=name)

    assert step_names(plan)[-1].endswith(last)


@pytest.mark.parametrize(
    "name", ["zz", "1", "0000000005", pytest.param("0" * 5000 + "5", id="long")]
)
def test_unknown_target_is_refused(name: str):
    with pytest.raises(DockerfileError, match=f'target stage "{name[:64]}" could not be found'):
        make_plan("FROM base", target=name)


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("RUN --mount=target=/x make", "[2/2] RUN --mount=target=/x make"),
        ("RUN --mount=type=cache,target=/x a", "[stage-0 2/2] RUN --mount=type=cache,target=/x a"),
        ("COPY --from=other /x /", "[stage-0 2/2] COPY --from=other /x /"),
    ],
)
def test_single_stage_is_labelled_if_it_uses_from_or_a_cache_mount(text: str, name: str):
    assert step_names(make_plan(f"FROM base\n{text}\n"))[-1] == name


def test_scratch_has_no_rootfs_step_until_files_are_copied():
    empty = plan_target('FROM scratch\nCMD ["/x"]\n')
    plan = make_plan("FROM scratch\nCOPY x /\n")

    assert (empty.rootfs_step, empty.layers) == (None, ())
    assert empty.config.config.WorkingDir == "/"
    assert [step.base for step in plan.steps] == [None]


def test_error_carries_the_instruction_lines():
    with pytest.raises(DockerfileError, match="invalid signal: NONE") as caught:
        make_plan("FROM base\nRUN a\nSTOPSIGNAL \\\n  NONE\n")

    assert caught.value.lines == (LineRange(3, 4),)


def test_each_platform_gets_its_own_target():
    plan = make_plan(
        "FROM --platform=$BUILDPLATFORM base AS build\nARG TARGETARCH TARGETPLATFORM\n"
        "RUN make $TARGETARCH\nFROM base\nCOPY --from=build /x /\n",
        platforms=(
            OciPlatform(os="linux", architecture="amd64"),
            OciPlatform(os="linux", architecture="arm64"),
        ),
    )

    assert step_names(plan) == [
        "[linux/amd64 build 1/2] FROM docker.io/library/base:latest",
        "[linux/amd64 build 2/2] RUN make amd64",
        "[linux/amd64 stage-1 2/2] COPY --from=build /x /",
        "[linux/amd64->arm64 build 2/2] RUN make arm64",
        "[linux/arm64 stage-1 1/2] FROM docker.io/library/base:latest",
        "[linux/arm64 stage-1 2/2] COPY --from=build /x /",
    ]
    assert [target.config.architecture for target in plan.targets] == ["amd64", "arm64"]


@pytest.mark.parametrize(
    ("no_cache", "rebuilt"), [(None, ""), ((), "ab"), (("A",), "a"), (("b", "x"), "b")]
)
def test_no_cache_applies_to_all_or_named_stages(no_cache, rebuilt: str):
    plan = make_plan(
        "FROM base AS a\nRUN a\nFROM base AS b\nCOPY --from=a / /\nRUN b\n", no_cache=no_cache
    )

    ignoring = {step.stage for step in plan.steps if step.ignores_cache and step.base}
    assert ignoring == set(rebuilt)


def test_local_paths_list_only_the_files_that_are_read():
    plan = make_plan(
        "FROM base AS unused\nCOPY big /\nFROM base\nCOPY ./a /b/*.c d/\n"
        "RUN --mount=target=/m,source=src/x make\nADD https://example.com/f <<E /\nE\n"
    )
    everything = make_plan("FROM base\nCOPY a /\nRUN --mount=target=/m make\n")

    assert plan.local_paths == {"context": ("a", "b/*.c", "src/x")}
    assert everything.local_paths == {"context": ()}


def test_instructions_become_actions():
    plan = make_plan("FROM base\nUSER app\nWORKDIR /w\nCOPY --chmod=755 a b c/\nRUN make\n")

    image_step, directory, copy, run = (step.action for step in plan.steps)
    assert isinstance(image_step, UseImage)
    assert directory == MakeDirectory(path="/w", user="app")
    assert isinstance(copy, CopyFiles)
    assert (copy.parts[0].paths, copy.destination, copy.mode) == (("a", "b"), "/w/c/", "755")
    assert isinstance(run, RunCommand)
    assert (run.arguments, run.directory, run.user) == (("/bin/sh", "-c", "make"), "/w", "app")


def test_request_labels_override_dockerfile_labels():
    target = plan_target(
        "FROM base\nLABEL a=1 b=2\n", {"base": image_config(Labels={"c": "3"})}, labels={"a": "9"}
    )

    assert target.config.config.Labels == {"a": "9", "b": "2", "c": "3"}
