"""Properties of the plan of any Dockerfile."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.plan.steps import BuildPlan, StepFiles, list_inputs
from tests.support.examples import scaled
from tests.unit.engine.builder.plan.plans import image_config, make_plan

WORD = st.sampled_from(
    [
        "a",
        "/b/",
        ".",
        "..",
        "$A",
        "${B:-c}",
        "${C:+d}",
        "${D%x*}",
        "'$A'",
        '"e f"',
        "\\$A",
        "80",
        "é",
    ]
)
BASE = st.sampled_from(["base", "scratch", "one", "two", "$A", "trigger", "folder"])
FROM_NAME = st.sampled_from(["one", "two", "0", "1", "9", "other", "scratch", "folder"])
INSTRUCTION = st.one_of(
    st.builds("RUN {} {}".format, WORD, WORD),
    st.builds("RUN --mount=from={},target=/m{} x".format, FROM_NAME, WORD),
    st.builds("RUN --mount=type=cache,target={} x".format, WORD),
    st.builds("RUN <<E {}\n{}\nE".format, WORD, WORD),
    st.builds("COPY {} {}".format, WORD, WORD),
    st.builds("COPY --from={} {} {}".format, FROM_NAME, WORD, WORD),
    st.builds("COPY --link --chown={} <<E {}\n{}\nE".format, WORD, WORD, WORD),
    st.builds("ADD https://x/{} {}".format, WORD, WORD),
    st.builds("{} {}={}".format, st.sampled_from(["ENV", "ARG", "LABEL"]), WORD, WORD),
    st.builds("ARG {}".format, st.sampled_from(["A", "B", "TARGETARCH"])),
    st.builds("WORKDIR {}".format, WORD),
    st.builds(
        "{} {}".format,
        st.sampled_from(
            ["CMD", "ENTRYPOINT", "EXPOSE", "USER", "VOLUME", "STOPSIGNAL", "ONBUILD RUN"]
        ),
        WORD,
    ),
)
STAGE = st.builds(
    lambda base, name, lines: "\n".join([f"FROM {base}{name}", *lines]),
    BASE,
    st.sampled_from(["", " AS one", " AS two"]),
    st.lists(INSTRUCTION, max_size=6),
)
FILE = st.builds("ARG A=base\n{}\n".format, st.lists(STAGE, min_size=1, max_size=4).map("\n".join))
IMAGES = {"trigger": image_config(OnBuild=["COPY --from=one / /", "RUN $A"], WorkingDir="/w")}


def try_plan(text: str) -> BuildPlan | None:
    """Return the plan of a Dockerfile, None if it is rejected."""
    try:
        return make_plan(text, IMAGES, named_contexts={"folder": "local:folder"})
    except DockerfileError:
        return None


@pytest.mark.slow
@settings(max_examples=scaled(300))
@given(FILE)
def test_steps_are_in_topological_order(text: str):
    plan = try_plan(text)

    seen: set[str] = set()
    for step in plan.steps if plan else ():
        needed = {
            part.source.step
            for part in list_inputs(step.action)
            if isinstance(part.source, StepFiles)
        }
        assert needed | ({step.base} if step.base else set()) <= seen
        assert step.id not in seen
        seen.add(step.id)


@pytest.mark.slow
@settings(max_examples=scaled(300))
@given(FILE)
def test_each_layer_has_an_entry_in_the_history(text: str):
    plan = try_plan(text)

    for target in plan.targets if plan else ():
        layered = [entry for entry in target.config.history if not entry.empty_layer]
        assert len(target.layers) == len([entry for entry in layered if entry.comment])
        assert target.rootfs_step == (target.layers[-1] if target.layers else target.rootfs_step)


@pytest.mark.slow
@settings(max_examples=scaled(100))
@given(FILE)
def test_planning_is_deterministic(text: str):
    assert try_plan(text) == try_plan(text)
