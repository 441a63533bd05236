"""News of steps that run side by side, as the lines of the first builder."""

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
    """Return a step that has not begun."""
    return Vertex(id=name, name=name, lines=(line, line))


def begun(found: Vertex) -> Vertex:
    return replace(found, started_ns=1)


def ended(found: Vertex, *, is_cached: bool = False) -> Vertex:
    return replace(found, started_ns=1, completed_ns=2, is_cached=is_cached)


def log(found: Vertex, data: bytes) -> VertexLog:
    return VertexLog(step=found.id, stream=1, data=data, at_ns=1)


def shown(output: ClassicOutput, *news: ProgressEvent) -> str:
    return "".join(output.take(news))


FROM_A, RUN_X, FROM_B, COPY, RUN_Y = (
    step("FROM a", 1), step("RUN x", 2), step("FROM b", 5), step("COPY", 7), step("RUN y", 8),
)  # fmt: skip
ALL = (FROM_A, RUN_X, FROM_B, COPY, RUN_Y)


def test_steps_are_shown_in_the_order_of_the_file() -> None:
    """Instructions without a step are counted; stages that nobody needs are not."""
    output = ClassicOutput(parse_dockerfile(FILE))

    assert "" == shown(output, *ALL)
    assert "Step 1/7 : FROM a AS one\n" == shown(output, begun(FROM_B), begun(FROM_A))
    assert "" == shown(output, ended(FROM_B), begun(RUN_Y), log(RUN_Y, b"why\n"))
    assert "Step 2/7 : RUN x\n" == shown(output, ended(FROM_A), begun(RUN_X))
    assert "ex\n" == shown(output, log(RUN_X, b"ex\n"))
    assert "Step 3/7 : FROM b\nStep 4/7 : ENV A=b\n" == shown(output, ended(RUN_X))
    assert shown(output, ended(COPY, is_cached=True)) == (
        " ---> Using cache\nStep 5/7 : COPY --from=one /x /\n"
        " ---> Using cache\nStep 6/7 : RUN y\nwhy\n"
    )
    assert 'Step 7/7 : CMD ["z"]\n' == shown(output, ended(RUN_Y))
    assert [] == list(output.finish())


def test_letters_that_come_in_two_pieces_stay_whole() -> None:
    output = ClassicOutput(parse_dockerfile(b"FROM scratch\nRUN x"))
    run = step("RUN x", 2)

    found = shown(output, run, begun(run), log(run, b"\xc3"), log(run, b"\xa9\xff"))

    assert "Step 1/2 : FROM scratch\nStep 2/2 : RUN x\né\ufffd" == found


def test_file_without_steps_is_shown_when_it_is_done() -> None:
    """The target alone, found by its name."""
    output = ClassicOutput(parse_dockerfile(b"FROM scratch AS a\nENV A=b\nFROM a"), "A")

    assert "" == shown(output)
    assert ["Step 1/2 : FROM scratch AS a\n", "Step 2/2 : ENV A=b\n"] == list(output.finish())


def test_without_the_file_steps_tell_their_texts() -> None:
    output = ClassicOutput(None)
    run = replace(step("r", 3), name="[build 2/2] RUN y")

    found = shown(output, replace(FROM_B, name="[build 1/2] FROM b"), run, begun(FROM_B))

    assert "Step 1/2 : FROM b\n" == found
    assert "Step 2/2 : RUN y\n" == shown(output, ended(FROM_B))


def test_news_of_what_is_in_no_file_are_passed_over() -> None:
    output = ClassicOutput(parse_dockerfile(FILE))
    internal = Vertex(id="i", name="[internal] load build context", started_ns=1)

    assert "" == shown(output, internal, log(internal, b"x"))


def test_standard_error_is_red() -> None:
    output = ClassicOutput(parse_dockerfile(b"FROM scratch\nRUN x"))
    run = step("RUN x", 2)

    found = shown(output, begun(run), replace(log(run, b"bad\n"), stream=2), log(run, b"good\n"))

    assert found.endswith("RUN x\n\x1b[91mbad\n\x1b[0mgood\n")


def test_failure_before_a_step_starts_shows_its_heading_without_the_password() -> None:
    output = ClassicOutput(parse_dockerfile(b"FROM a\nENV A=b\nADD http://ci:s3cret@host/f /"))
    shown(output, step("ADD", 3), ended(FROM_A))

    assert list(output.fail()) == ["Step 3/3 : ADD http://xxxxx@host/f /\n"]
