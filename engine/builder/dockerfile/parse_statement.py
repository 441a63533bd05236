"""One statement of a Dockerfile as data.

Source:  the Dockerfile reference, syntax 1.26; error messages are BuildKit's.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from api.errors import InvalidArgument
from engine.builder.dockerfile.flags import FlagNames, Flags, read_flags
from engine.builder.dockerfile.healthcheck import read_health
from engine.builder.dockerfile.heredocs import opening
from engine.builder.dockerfile.instructions import (
    Add,
    Arg,
    CmdOrEntrypoint,
    CommandSpec,
    Copy,
    Healthcheck,
    Heredoc,
    Instruction,
    KeyValueInstruction,
    LineRange,
    OnBuild,
    Run,
    SimpleInstruction,
    Stage,
    Unset,
)
from engine.builder.dockerfile.lexer import Statement
from engine.builder.dockerfile.suggest import suggest
from engine.builder.dockerfile.unset_flags import check_unset, read_reset
from engine.builder.dockerfile.words import (
    json_words,
    key_values,
    split,
    split_at_blanks,
    take_flags,
)

_STAGE_NAME = re.compile(r"[a-z][a-z0-9_.-]*")
_OWNERS = ["chown", "chmod"]
_FLAGS = {
    "ADD": FlagNames(
        texts=[*_OWNERS, "checksum"],
        lists=["exclude"],
        switches=["link", "keep-git-dir", "unpack"],
    ),
    "COPY": FlagNames(texts=[*_OWNERS, "from"], lists=["exclude"], switches=["link", "parents"]),
    "ENV": FlagNames(switches=["unset"]),
    "FROM": FlagNames(texts=["platform"], lists=["reset"]),
    "LABEL": FlagNames(switches=["unset"]),
    "RUN": FlagNames(texts=["network", "security"], lists=["mount", "device"]),
    "VOLUME": FlagNames(switches=["unset"]),
}
_NETWORKS = frozenset({"", "default", "none", "host"})
_SECURITY = frozenset({"", "sandbox", "insecure"})


@dataclass(frozen=True, slots=True)
class _Given:
    """A statement taken apart; `arguments` are what follows the flags."""

    lines: LineRange
    name: str
    text: str
    arguments: str
    flags: Flags
    heredocs: tuple[Heredoc, ...]
    escape: str


def parse_statement(statement: Statement, escape: str) -> Stage | Instruction:
    """Return the stage that a FROM begins, or what any other instruction says.

    Errors:  InvalidArgument.
    """
    given = _given(statement, escape)
    if given.name == "FROM":
        return _stage(given, statement.comments)
    return _READERS[given.name](given)


def check_trigger(text: str) -> None:
    """Refuse what ONBUILD may not carry. Errors: InvalidArgument."""
    name = text.split(None, 1)[0].upper()
    if name == "ONBUILD":
        raise InvalidArgument("Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed")
    if name in {"FROM", "MAINTAINER"}:
        raise InvalidArgument(f"{name} isn't allowed as an ONBUILD trigger")


def _stage(given: _Given, comments: Sequence[str]) -> Stage:
    words = split_at_blanks(given.arguments)
    if len(words) != 1 and not (len(words) == 3 and words[1].upper() == "AS"):
        raise InvalidArgument("FROM requires either one or three arguments")
    alias = words[2].lower() if words[1:] else ""
    if alias and not _STAGE_NAME.fullmatch(alias):
        raise InvalidArgument(
            f'invalid name for build stage: "{words[2][:64]}", '
            "name can't start with a number or contain symbols"
        )
    described = [line for line in comments if alias and line.startswith(f"{alias} ")]
    return Stage(
        lines=given.lines,
        text=given.text,
        image=words[0],
        platform=given.flags.text("platform"),
        alias=alias,
        reset=read_reset(given.flags.texts("reset")),
        comment=described[0].removeprefix(alias).strip() if described else "",
    )


def _given(statement: Statement, escape: str) -> _Given:
    word, *rest = statement.text.split(None, 1)
    name = word.upper()
    if name != "FROM" and name not in _READERS:
        names = ["FROM", *_READERS]
        near = suggest(word, map(str.lower, names) if word.islower() else names)
        raise InvalidArgument(f"unknown instruction: {word[:64]}{near}")
    arguments = rest[0] if rest else ""
    words, behind = take_flags(arguments, escape)
    if name == "HEALTHCHECK":  # its flags are read with its command
        words, behind = [], arguments
    flags = read_flags(words, _FLAGS.get(name, FlagNames()))
    heredocs = statement.heredocs
    return _Given(statement.lines, name, statement.text, behind, flags, heredocs, escape)


def _command(given: _Given) -> CommandSpec:
    words = json_words(given.arguments)
    return CommandSpec(shell_text=given.arguments) if words is None else CommandSpec(tuple(words))


def _run(given: _Given) -> Run:
    flags = given.flags
    network, security = flags.text("network"), flags.text("security")
    if network not in _NETWORKS:
        raise InvalidArgument(f'invalid network mode: "{network[:64]}"')
    if security not in _SECURITY:
        raise InvalidArgument(f'security "{security[:64]}" is not valid')
    return Run(
        lines=given.lines,
        name=given.name,
        text=given.text,
        command=_command(given),
        mounts=flags.texts("mount"),
        network="" if network == "default" else network,
        security=security,
        devices=flags.texts("device"),
        heredocs=given.heredocs,
    )


def _start(given: _Given) -> CmdOrEntrypoint:
    return CmdOrEntrypoint(
        lines=given.lines, name=given.name, text=given.text, command=_command(given)
    )


def _paths(given: _Given) -> tuple[tuple[str, ...], str]:
    """Return the sources and the destination of COPY or ADD."""
    words = json_words(given.arguments)
    *sources, target = words if words is not None else split_at_blanks(given.arguments) or [""]
    if not sources:
        raise InvalidArgument(
            f"{given.name} requires at least two arguments, but only one was provided. "
            "Destination could not be determined"
        )
    if words is None and opening(target):
        raise InvalidArgument(f"{given.name} cannot accept a heredoc as a destination")
    return tuple(_source(source) if words is None else source for source in sources), target


def _source(word: str) -> str:
    found = opening(word)
    return f"<<{found.name}" if found else word


def _copy(given: _Given) -> Copy:
    sources, destination = _paths(given)
    flags = given.flags
    return Copy(
        lines=given.lines,
        name=given.name,
        text=given.text,
        sources=sources,
        destination=destination,
        from_=flags.text("from"),
        chown=flags.text("chown"),
        chmod=flags.text("chmod"),
        link=bool(flags.switch("link")),
        parents=bool(flags.switch("parents")),
        exclude=flags.texts("exclude"),
        heredocs=given.heredocs,
    )


def _add(given: _Given) -> Add:
    sources, destination = _paths(given)
    flags = given.flags
    return Add(
        lines=given.lines,
        name=given.name,
        text=given.text,
        sources=sources,
        destination=destination,
        chown=flags.text("chown"),
        chmod=flags.text("chmod"),
        link=bool(flags.switch("link")),
        exclude=flags.texts("exclude"),
        heredocs=given.heredocs,
        checksum=flags.text("checksum"),
        keep_git_dir=bool(flags.switch("keep-git-dir")),
        unpack=flags.switch("unpack"),
    )


def _arg(given: _Given) -> Arg:
    words = split(given.arguments, given.escape)
    if not words:
        raise InvalidArgument("ARG requires at least one argument")
    variables = [word.partition("=") for word in words]
    if not all(name for name, _, _ in variables):
        raise InvalidArgument("ARG names can not be blank")
    return Arg(
        lines=given.lines,
        name=given.name,
        text=given.text,
        variables=tuple((name, value if equals else None) for name, equals, value in variables),
    )


def _pairs(given: _Given) -> KeyValueInstruction | Unset:
    if given.flags.switch("unset"):
        return _unset(given, check_unset(given.name, split(given.arguments, given.escape)))
    pairs, is_legacy = key_values(given.name, given.arguments, given.escape)
    return KeyValueInstruction(
        lines=given.lines, name=given.name, text=given.text, pairs=tuple(pairs), is_legacy=is_legacy
    )


def _whole(given: _Given) -> SimpleInstruction:
    """Return an instruction that takes all that follows as one word."""
    if not given.arguments:
        raise InvalidArgument(f"{given.name} requires exactly one argument")
    return _words(given, [given.arguments])


def _expose(given: _Given) -> SimpleInstruction:
    return _words(given, split_at_blanks(given.arguments))


def _volume(given: _Given) -> SimpleInstruction | Unset:
    words = json_words(given.arguments)
    words = split_at_blanks(given.arguments) if words is None else words
    if not all(word.strip() for word in words):
        raise InvalidArgument("VOLUME specified can not be an empty string")
    found = _words(given, [word.strip() for word in words])
    return _unset(given, found.words) if given.flags.switch("unset") else found


def _unset(given: _Given, names: tuple[str, ...]) -> Unset:
    return Unset(lines=given.lines, name=given.name, text=given.text, names=names)


def _shell(given: _Given) -> SimpleInstruction:
    words = json_words(given.arguments)
    if words is None and given.arguments:
        raise InvalidArgument("SHELL requires the arguments to be in JSON form")
    return _words(given, words or [])


def _words(given: _Given, words: list[str]) -> SimpleInstruction:
    if not words:
        raise InvalidArgument(f"{given.name} requires at least one argument")
    return SimpleInstruction(
        lines=given.lines, name=given.name, text=given.text, words=tuple(words)
    )


def _healthcheck(given: _Given) -> Healthcheck:
    if not given.arguments:
        raise InvalidArgument("HEALTHCHECK requires at least one argument")
    read_health(given.arguments, given.escape)
    return Healthcheck(
        lines=given.lines, name=given.name, text=given.text, arguments=given.arguments
    )


def _on_build(given: _Given) -> OnBuild:
    """Return the trigger, once it is known to be an instruction that may be one."""
    text = given.arguments
    if not text:
        raise InvalidArgument("ONBUILD requires at least one argument")
    check_trigger(text)
    parse_statement(Statement(given.lines, text, given.heredocs), given.escape)
    documents = [f"\n{each.content}{each.name}" for each in given.heredocs]
    return OnBuild(
        lines=given.lines, name=given.name, text=given.text, trigger="".join([text, *documents])
    )


_READERS: dict[str, Callable[[_Given], Instruction]] = {
    "ADD": _add,
    "ARG": _arg,
    "CMD": _start,
    "COPY": _copy,
    "ENTRYPOINT": _start,
    "ENV": _pairs,
    "EXPOSE": _expose,
    "HEALTHCHECK": _healthcheck,
    "LABEL": _pairs,
    "MAINTAINER": _whole,
    "ONBUILD": _on_build,
    "RUN": _run,
    "SHELL": _shell,
    "STOPSIGNAL": _whole,
    "USER": _whole,
    "VOLUME": _volume,
    "WORKDIR": _whole,
}
