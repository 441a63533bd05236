"""The progress of concurrent steps, rendered in the classic builder's format."""

from __future__ import annotations

from msgspec.structs import replace

from engine.builder.classic.output import ClassicOutput
from engine.builder.dockerfile.parse import parse_dockerfile
from engine.builder.progress.events import ProgressEvent, Vertex, VertexLog

FILE = b"""FROM a AS one
RUN x
FROM a AS unused
RUN u
FROM b
ENV A=b
COPY --from=one /x /
RUN y
CMD ["z"]
"""


def step(name: str, line: int) -> Vertex:
    """Return the vertex of a step that has not started."""
    return Vertex(id=name, name=name, lines=(line, line))


def started(vertex: Vertex) -> Vertex:
    return replace(vertex, started_ns=1)


def completed(vertex: Vertex, *, is_cached: bool = False) -> Vertex:
    return replace(vertex, started_ns=1, completed_ns=2, is_cached=is_cached)


def log(vertex: Vertex, data: bytes) -> VertexLog:
    return VertexLog(step=vertex.id, stream=1, data=data, at_ns=1)


def render(output: ClassicOutput, *events: ProgressEvent) -> str:
    return "".join(output.feed(events))


FROM_A, RUN_X, FROM_B, COPY, RUN_Y = (
    step("FROM a", 1), step("RUN x", 2), step("FROM b", 5), step("COPY", 7), step("RUN y", 8),
)  # fmt: skip
ALL = (FROM_A, RUN_X, FROM_B, COPY, RUN_Y)


def test_steps_are_rendered_in_dockerfile_order() -> None:
    """Instructions without a step are counted; unused stages are not."""
    output = ClassicOutput(parse_dockerfile(FILE))

    assert render(output, *ALL) == ""
    assert render(output, started(FROM_B), started(FROM_A)) == "Step 1/7 : FROM a AS one\n"
    assert render(output, completed(FROM_B), started(RUN_Y), log(RUN_Y, b"why\n")) == ""
    assert render(output, completed(FROM_A), started(RUN_X)) == "Step 2/7 : RUN x\n"
    assert render(output, log(RUN_X, b"ex\n")) == "ex\n"
    assert render(output, completed(RUN_X)) == "Step 3/7 : FROM b\nStep 4/7 : ENV A=b\n"
    assert render(output, completed(COPY, is_cached=True)) == (
        " ---> Using cache\nStep 5/7 : COPY --from=one /x /\n"
        " ---> Using cache\nStep 6/7 : RUN y\nwhy\n"
    )
    assert render(output, completed(RUN_Y)) == 'Step 7/7 : CMD ["z"]\n'
    assert list(output.finish()) == []


def test_utf8_character_split_across_chunks_is_preserved() -> None:
    output = ClassicOutput(parse_dockerfile(b"FROM scratch\nRUN x"))
    run = step("RUN x", 2)

    text = render(output, run, started(run), log(run, b"\xc3"), log(run, b"\xa9\xff"))

    assert text == "Step 1/2 : FROM scratch\nStep 2/2 : RUN x\né\ufffd"


def test_dockerfile_without_steps_is_rendered_at_the_end() -> None:
    """Only the target stage is shown, and its name is case-insensitive."""
    output = ClassicOutput(parse_dockerfile(b"FROM scratch AS a\nENV A=b\nFROM a"), "A")

    assert render(output) == ""
    assert list(output.finish()) == ["Step 1/2 : FROM scratch AS a\n", "Step 2/2 : ENV A=b\n"]


def test_vertex_names_are_used_without_a_dockerfile() -> None:
    output = ClassicOutput(None)
    run = replace(step("r", 3), name="[build 2/2] RUN y")

    text = render(output, replace(FROM_B, name="[build 1/2] FROM b"), run, started(FROM_B))

    assert text == "Step 1/2 : FROM b\n"
    assert render(output, completed(FROM_B)) == "Step 2/2 : RUN y\n"


def test_internal_vertexes_are_ignored() -> None:
    output = ClassicOutput(parse_dockerfile(FILE))
    internal = Vertex(id="i", name="[internal] load build context", started_ns=1)

    assert render(output, internal, log(internal, b"x")) == ""


def test_stderr_is_red() -> None:
    output = ClassicOutput(parse_dockerfile(b"FROM scratch\nRUN x"))
    run = step("RUN x", 2)

    text = render(output, started(run), replace(log(run, b"bad\n"), stream=2), log(run, b"good\n"))

    assert text.endswith("RUN x\n\x1b[91mbad\n\x1b[0mgood\n")


def test_failure_before_a_step_starts_shows_its_heading_without_the_password() -> None:
    output = ClassicOutput(parse_dockerfile(b"FROM a\nENV A=b\nADD http://ci:s3cret@host/f /"))
    render(output, step("ADD", 3), completed(FROM_A))

    assert list(output.fail()) == ["Step 3/3 : ADD http://xxxxx@host/f /\n"]
