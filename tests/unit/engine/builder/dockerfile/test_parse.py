"""Parsing of whole Dockerfiles. Source: the Dockerfile reference."""

from __future__ import annotations

import contextlib
from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.instructions import (
    CommandSpec,
    Copy,
    Heredoc,
    Instruction,
    KeyValueInstruction,
    LineRange,
    OnBuild,
    Run,
    Stage,
)
from engine.builder.dockerfile.parse import is_builtin_frontend, parse_dockerfile, parse_trigger

EVERYTHING = r"""#!/usr/bin/env builds
# syntax=docker/dockerfile:1.26-labs@sha256:aa
# check=skip=JSONArgsRecommended;error=true

ARG VERSION=1 EMPTY
# build compiles it
FROM --platform=$BUILDPLATFORM golang:${VERSION} as Build
ARG A "B=x y" C=
ENV K=v L="a b" M=c\ d
ENV OLD some  thing
LABEL a.b="1" c=2
RUN --mount=type=cache,target=/c --mount=type=bind,source="a b" --network=none \
    # a comment in the midst

    make \
  && make install
RUN ["make", "-j"]
COPY --from=other --chown=1:2 --chmod=u+x --link --parents --exclude=*.o --exclude=*.a a b /d/
ADD --checksum=sha256:bb --keep-git-dir=true --unpack=false https://x/y.tar /
from scratch
COPY <<EOF <<-"TABS" /files/
a $A
EOF
	b $B
	TABS
WORKDIR /a b
USER 1:$G
EXPOSE 80 443/tcp
VOLUME ["/a b", "/c"]
SHELL ["/bin/bash", "-c"]
STOPSIGNAL SIGINT
MAINTAINER Some One <x@y>
HEALTHCHECK --interval=5m --start-interval=1s CMD curl -f http://localhost/
ONBUILD RUN <<END cat
hi
END
ENTRYPOINT ["/bin/x"]
CMD x --y
"""


def parse_instruction(text: str) -> Instruction:
    """Parse one instruction inside a stage."""
    (instruction,) = parse_dockerfile(f"FROM a\n{text}".encode()).stages[0].instructions
    return instruction


def test_every_instruction_is_parsed() -> None:
    dockerfile = parse_dockerfile(EVERYTHING.encode())

    first = dockerfile.stages[0]
    assert list(dockerfile.directives) == ["syntax", "check"]
    assert dockerfile.arguments[0].variables == (("VERSION", "1"), ("EMPTY", None))
    assert first.image == "golang:${VERSION}"
    assert (
        first.platform,
        first.alias,
        first.comment,
    ) == ("$BUILDPLATFORM", "build", "compiles it")
    names = [
        " ".join(instruction.name for instruction in stage.instructions)
        for stage in dockerfile.stages
    ]
    assert names[0] == "ARG ENV ENV LABEL RUN RUN COPY ADD"
    assert names[1] == (
        "COPY WORKDIR USER EXPOSE VOLUME SHELL STOPSIGNAL MAINTAINER HEALTHCHECK "
        "ONBUILD ENTRYPOINT CMD"
    )


def test_lines_of_an_instruction_include_continuations_and_here_documents() -> None:
    first, second = parse_dockerfile(EVERYTHING.encode()).stages

    assert first.instructions[4].lines == LineRange(12, 16)
    assert second.instructions[0].lines == LineRange(21, 25)


@pytest.mark.parametrize(
    ("text", "field", "value"),
    [
        ('ARG A "B=x y" C=', "variables", (("A", None), ('"B', 'x y"'), ("C", ""))),
        ('ENV K=v L="a b" M=c\\ d', "pairs", (("K", "v"), ("L", '"a b"'), ("M", "c\\ d"))),
        ("ENV OLD some  thing", "pairs", (("OLD", "some  thing"),)),
        ("ENV OLD some  thing", "is_legacy", True),
        ("EXPOSE 80  443/tcp", "words", ("80", "443/tcp")),
        ("WORKDIR /a b", "words", ("/a b",)),
        ('VOLUME ["/a b", "/c"]', "words", ("/a b", "/c")),
        ("VOLUME /d /e", "words", ("/d", "/e")),
        ('SHELL ["/bin/bash", "-c"]', "words", ("/bin/bash", "-c")),
        ("CMD x --y", "command", CommandSpec(shell_text="x --y")),
        ('CMD ["x", "\\u0041"] # said twice', "command", CommandSpec(("x", "A"))),
        ('CMD ["x"', "command", CommandSpec(shell_text='["x"')),
        ("CMD []", "command", CommandSpec(())),
        ("entrypoint x", "text", "entrypoint x"),
        ("entrypoint x", "name", "ENTRYPOINT"),
        ("HEALTHCHECK --retries=3 CMD x", "arguments", "--retries=3 CMD x"),
        ("ONBUILD COPY --from=a b /c", "trigger", "COPY --from=a b /c"),
        ("RUN --network=default x", "network", ""),
        ("RUN --security=insecure --device=a --device=b x", "devices", ("a", "b")),
        ("RUN --mount='type=bind,source=a b' -- --x", "mounts", ("type=bind,source=a b",)),
        ("RUN --mount=a -- --x", "command", CommandSpec(shell_text="--x")),
        ("RUN echo \\\\", "command", CommandSpec(shell_text="echo \\\\")),
        ("COPY a\tb   /c", "sources", ("a", "b")),
        ("COPY --link=false a /c", "link", False),
        ('COPY ["a b", "/c d"]', "destination", "/c d"),
        ("ADD a /c", "unpack", None),
        ("ADD --unpack a /c", "unpack", True),
    ],
)
def test_instruction_arguments_are_parsed(text: str, field: str, value: Any) -> None:
    assert value == getattr(parse_instruction(text), field)


def test_continuation_lines_are_joined_without_comments_and_empty_lines() -> None:
    instruction = parse_instruction("RUN a \\  \n\n  # comment \\\n  b \\\n\n")

    assert instruction.text == "RUN a   b"


def test_escape_directive_selects_backtick() -> None:
    file = '# escape=`\nFROM a\nENV A=b` c `\n  B="`""\nWORKDIR c:\\\nUSER x'

    env, workdir, _ = parse_dockerfile(file.encode()).stages[0].instructions

    assert isinstance(env, KeyValueInstruction)
    assert env.pairs == (("A", "b` c"), ("B", '"`""'))
    assert workdir.text == "WORKDIR c:\\"


@pytest.mark.parametrize(
    "source",
    [
        "FROM a\nRUN <<E\nx\nE\nUSER b\n".encode("utf-8-sig"),
        b"FROM a\r\nRUN <<E\r\nx\r\nE\r\nUSER b\r\n",
        b"FROM a\nRUN <<E\nx\nE\nUSER b",
        b"\n\n  FROM\ta\n\tRUN\t<<E\nx\nE\n\t USER b \t\n\n",
        b"# caf\xe9\nFROM a\nRUN <<E\nx\nE\n# \xff\xfe\nUSER b\n",
    ],
)
def test_bom_crlf_tabs_and_latin_1_are_accepted(source: bytes) -> None:
    (stage,) = parse_dockerfile(source).stages

    run, user = stage.instructions
    assert isinstance(run, Run)
    assert (stage.image, run.heredocs, user.text) == ("a", (Heredoc("E", "x\n"),), "USER b")


def test_latin_1_line_is_decoded() -> None:
    instruction = parse_dockerfile(b"FROM a\nLABEL by=Jos\xe9 is=\xa9").stages[0].instructions[0]

    assert instruction.text == "LABEL by=José is=©"


@pytest.mark.parametrize(
    ("text", "heredocs"),
    [
        ("RUN <<E\n\ta $A\nE", [Heredoc("E", "\ta $A\n")]),
        ("RUN <<-E\n\ta\n\t\tE", [Heredoc("E", "a\n")]),
        ("RUN python3 <<'E'\na\nE", [Heredoc("E", "a\n", expand=False)]),
        ('COPY <<a <<"b" /x/\nb\na\nb', [Heredoc("a", "b\n"), Heredoc("b", "", expand=False)]),
        ("RUN cat 3<<E >/x\nE", [Heredoc("E", "")]),
        ("RUN cat <<E>/x && y\n# no comment\\\nE", [Heredoc("E", "# no comment\\\n")]),
        ("RUN cat <<E \\\n && y\n1\nE", [Heredoc("E", "1\n")]),
        ("ADD <<E /x\nFROM b\nE", [Heredoc("E", "FROM b\n")]),
        ("RUN cat <<<E", []),
        ("RUN sh -c 'cat <<E'", []),
        ("RUN echo $((1 << 2))", []),
        ('RUN ["cat", "<<E"]', []),
    ],
)
def test_here_documents_are_extracted(text: str, heredocs: list[Heredoc]) -> None:
    instruction = parse_instruction(text)

    assert isinstance(instruction, Run | Copy)
    assert tuple(heredocs) == instruction.heredocs


def test_heredoc_source_is_normalized() -> None:
    instruction = parse_instruction('COPY a <<-"E" /x/\nE')

    assert isinstance(instruction, Copy)
    assert instruction.sources == ("a", "<<E")


def test_onbuild_trigger_keeps_its_here_documents() -> None:
    instruction = parse_instruction("ONBUILD RUN <<A <<B cat\na\nA\nb\nB")

    assert isinstance(instruction, OnBuild)
    trigger = parse_trigger(instruction.trigger, LineRange(7, 7))
    assert isinstance(trigger, Run)
    assert trigger.heredocs == (Heredoc("A", "a\n"), Heredoc("B", "b\n"))
    assert trigger.lines == LineRange(7, 7)


@pytest.mark.parametrize("trigger", ["FROM a", "ONBUILD RUN x", "", "RUN a\nRUN b", "RUNN x"])
def test_invalid_onbuild_trigger_is_rejected(trigger: str) -> None:
    with pytest.raises(DockerfileError) as caught:
        parse_trigger(trigger, LineRange(3, 3))

    assert caught.value.lines == (LineRange(3, 3),)


RESET = 'invalid FROM --reset value: "{}" (did you mean {}?)'
NO_DESTINATION = (
    "{} requires at least two arguments, but only one was provided. "
    "Destination could not be determined"
)
NOT_STRINGS = "when using JSON array syntax, arrays must be comprised of strings only"


@pytest.mark.parametrize(
    ("text", "lines", "message"),
    [
        ("FROM a\nRUNN x", (2, 2), "unknown instruction: RUNN (did you mean RUN?)"),
        ("from a\ncoppy x", (2, 2), "unknown instruction: coppy (did you mean copy?)"),
        ("FROM a\nWHATEVER x", (2, 2), "unknown instruction: WHATEVER"),
        ("RUN x", (1, 1), "no build stage in current context"),
        ("FROM a b", (1, 1), "FROM requires either one or three arguments"),
        ("FROM", (1, 1), "FROM requires either one or three arguments"),
        (
            "FROM a AS 1b",
            (1, 1),
            'invalid name for build stage: "1b", '
            "name can't start with a number or contain symbols",
        ),
        ("FROM a\nENV", (2, 2), "ENV requires at least one argument"),
        ("FROM a\nENV a", (2, 2), "ENV must have two arguments"),
        ("FROM a\nENV =a", (2, 2), "ENV names can not be blank"),
        (
            "FROM a\nLABEL a=b \\\n c",
            (2, 3),
            'Syntax error - can\'t find = in "c". Must be of the form: name=value',
        ),
        ("FROM a\nCOPY a", (2, 2), NO_DESTINATION.format("COPY")),
        ("FROM a\nONBUILD ADD b", (2, 2), NO_DESTINATION.format("ADD")),
        ("FROM a\nCOPY a <<E\nE", (2, 3), "COPY cannot accept a heredoc as a destination"),
        ("FROM a\nRUN <<E\na", (2, 3), "unterminated heredoc"),
        ("FROM a\nCOPY --chwn=1 a b", (2, 2), "unknown flag: --chwn (did you mean chown?)"),
        ("FROM a\nCOPY --from a b", (2, 2), "missing a value on flag: --from"),
        ("FROM a\nCOPY --from=a --from=b a b", (2, 2), "duplicate flag specified: --from"),
        (
            "FROM a\nCOPY --link=yes a b",
            (2, 2),
            "expecting boolean value for flag --link, not: yes",
        ),
        ("FROM a\nADD --from=a b c", (2, 2), "unknown flag: --from"),
        ("FROM --reset=volumes a", (1, 1), RESET.format("volumes", "volume")),
        ("FROM --reset=env,ALL a", (1, 1), RESET.format("ALL", "all")),
        ("FROM a\nENV --unset B=c", (2, 2), "ENV --unset does not accept values: B=c"),
        ("FROM a\nLABEL --unset", (2, 2), "LABEL --unset requires at least one argument"),
        ("FROM a\nARG --unset B", (2, 2), "unknown flag: --unset"),
        ("FROM a\nUSER", (2, 2), "USER requires exactly one argument"),
        ("FROM a\nSHELL a b", (2, 2), "SHELL requires the arguments to be in JSON form"),
        ("FROM a\nCMD [1]", (2, 2), NOT_STRINGS),
        ('FROM a\nVOLUME [" "]', (2, 2), "VOLUME specified can not be an empty string"),
        ("FROM a\nONBUILD FROM b", (2, 2), "FROM isn't allowed as an ONBUILD trigger"),
        ("FROM a\nHEALTHCHECK CMD", (2, 2), "Missing command after HEALTHCHECK CMD"),
        ("FROM a\nRUN --network=x y", (2, 2), 'invalid network mode: "x"'),
        ("# escape=x\nFROM a", (1, 1), "invalid escape token 'x' does not match ` or \\"),
        ("# escape=`\n# escape=`\nFROM a", (2, 2), "only one escape parser directive can be used"),
        (
            "# syntax=example.com/my/frontend:1\nFROM a",
            (1, 1),
            'unsupported syntax "example.com/my/frontend:1": docker/dockerfile is built in, '
            "and no other frontend can be used",
        ),
    ],
)
def test_parse_errors_have_message_and_lines(
    text: str, lines: tuple[int, int], message: str
) -> None:
    """Messages match BuildKit's, which users search for."""
    with pytest.raises(DockerfileError) as caught:
        parse_dockerfile(text.encode(), "Dockerfile.dev")

    error = caught.value
    assert error.message == f"dockerfile parse error on line {lines[0]}: {message}"
    assert error.lines == (LineRange(*lines),)
    assert (error.filename, error.source) == ("Dockerfile.dev", text.encode())


ERROR_PREFIX = "dockerfile parse error on line "


@pytest.mark.parametrize(
    ("source", "message"),
    [
        (b"", "the Dockerfile (Dockerfile) cannot be empty"),
        (b"# only\n\n", "file with no instructions"),
        (b"ARG A", "dockerfile contains no stages to build"),
        ("FROM a".encode("utf-16"), "the Dockerfile is not UTF-8 text"),
        (b"#" * (17 << 20), "Dockerfile exceeds maximum allowed size (16 MiB, 100000 lines)"),
        (b"\n" * 200_000, "Dockerfile exceeds maximum allowed size (16 MiB, 100000 lines)"),
        (
            b"FROM a\n" * 10_001,
            f"{ERROR_PREFIX}10001: more than 10000 instructions, or 2 MiB of text",
        ),
        (
            b"FROM " + b"a" * (3 << 20),
            f"{ERROR_PREFIX}1: more than 10000 instructions, or 2 MiB of text",
        ),
    ],
)
def test_empty_oversized_or_non_text_file_is_rejected(source: bytes, message: str) -> None:
    with pytest.raises(DockerfileError) as caught:
        parse_dockerfile(source)

    assert message == caught.value.message


@pytest.mark.parametrize(
    ("frontend", "expected"),
    [
        ("docker/dockerfile", True),
        ("docker/dockerfile:1", True),
        ("docker.io/docker/dockerfile:1.7-labs", True),
        ("docker/dockerfile-upstream:master@sha256:00", True),
        ("mirror.example.com:5000/hub/docker/dockerfile:1.4", True),
        ("dockerfile.v0", True),
        ("docker/dockerfile-other", False),
        ("docker/dockerfile/x", False),
        ("dockerfile", False),
        ("tonistiigi/dockerfile:runmount", False),
    ],
)
def test_frontends_of_docker_are_built_in(frontend: str, expected: bool) -> None:
    assert expected is is_builtin_frontend(frontend)


FRAGMENTS = ["FROM a\n", "RUN ", "COPY ", "ADD ", "ONBUILD ", "ENV ", "ARG ", "HEALTHCHECK CMD "]
FRAGMENTS += [
    "--from=",
    "--mount=",
    "<<E",
    "<<-'E'",
    "\nE\n",
    "\\\n",
    "\n",
    "# escape=`\n",
    '["a"]',
]
FRAGMENTS += [*"#`\"'\\[= \t\0\r\u00e9b", "$A", "AS "]


@given(
    st.lists(st.sampled_from(FRAGMENTS), max_size=30).map(lambda parts: "".join(parts).encode())
    | st.binary(max_size=200)
)
@example(b"FROM a\nRUN <<E<\n")
@example(b"FROM a\n\\")
def test_any_bytes_are_parsed_or_rejected(source: bytes) -> None:
    """Line ranges are in order and lie within the file."""
    nodes: list[Stage | Instruction] = []
    with contextlib.suppress(DockerfileError):
        dockerfile = parse_dockerfile(source)
        nodes += dockerfile.arguments
        for stage in dockerfile.stages:
            nodes += [stage, *stage.instructions]

    end = 0
    for node in nodes:
        assert end < node.lines.first <= node.lines.last <= source.count(b"\n") + 1
        end = node.lines.last
