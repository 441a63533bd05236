"""Parse one Dockerfile statement into a stage or an instruction.

Source:  the Dockerfile reference, syntax 1.26; error messages are BuildKit's.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from engine.builder.dockerfile.errors import suggest
from engine.builder.dockerfile.healthcheck import parse_healthcheck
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
from engine.builder.dockerfile.lexer import Statement, parse_heredoc_marker
from engine.builder.dockerfile.words import (
    Flags,
    FlagSpec,
    parse_flags,
    parse_json_array,
    parse_key_values,
    split_at_whitespace,
    split_flags,
    split_words,
)
from skep.api.errors import InvalidArgument

_STAGE_NAME = re.compile(r"[a-z][a-z0-9_.-]*")
_PERMISSION_FLAGS = ["chown", "chmod"]
_FLAGS = {
    "ADD": FlagSpec(
        strings=[*_PERMISSION_FLAGS, "checksum"],
        lists=["exclude"],
        booleans=["link", "keep-git-dir", "unpack"],
    ),
    "COPY": FlagSpec(
        strings=[*_PERMISSION_FLAGS, "from"], lists=["exclude"], booleans=["link", "parents"]
    ),
    "ENV": FlagSpec(booleans=["unset"]),
    "FROM": FlagSpec(strings=["platform"], lists=["reset"]),
    "LABEL": FlagSpec(booleans=["unset"]),
    "RUN": FlagSpec(strings=["network", "security"], lists=["mount", "device"]),
    "VOLUME": FlagSpec(booleans=["unset"]),
}
_NETWORK_MODES = frozenset({"", "default", "none", "host"})
_SECURITY_MODES = frozenset({"", "sandbox", "insecure"})

_RESET_FIELDS = (
    "all", "cmd", "entrypoint", "env", "expose", "healthcheck", "label", "onbuild", "shell",
    "stopsignal", "user", "volume", "workdir",
)  # fmt: skip


@dataclass(frozen=True, slots=True)
class _StatementParts:
    """A statement split into name, flags, and the `arguments` that follow the flags."""

    lines: LineRange
    name: str
    text: str
    arguments: str
    flags: Flags
    heredocs: tuple[Heredoc, ...]
    escape: str


def parse_statement(statement: Statement, escape: str) -> Stage | Instruction:
    """Return a `Stage` for FROM, and an `Instruction` for any other statement.

    Errors:  InvalidArgument.
    """
    parts = _split_statement(statement, escape)
    if parts.name == "FROM":
        return _parse_from(parts, statement.comments)
    return _PARSERS[parts.name](parts)


def check_trigger(text: str) -> None:
    """Reject instructions that are not allowed as ONBUILD triggers. Errors: InvalidArgument."""
    name = text.split(None, 1)[0].upper()
    if name == "ONBUILD":
        raise InvalidArgument("Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed")
    if name in {"FROM", "MAINTAINER"}:
        raise InvalidArgument(f"{name} isn't allowed as an ONBUILD trigger")


def _parse_from(parts: _StatementParts, comments: Sequence[str]) -> Stage:
    words = split_at_whitespace(parts.arguments)
    if len(words) != 1 and not (len(words) == 3 and words[1].upper() == "AS"):
        raise InvalidArgument("FROM requires either one or three arguments")
    alias = words[2].lower() if words[1:] else ""
    if alias and not _STAGE_NAME.fullmatch(alias):
        raise InvalidArgument(
            f'invalid name for build stage: "{words[2][:64]}", '
            "name can't start with a number or contain symbols"
        )
    descriptions = [line for line in comments if alias and line.startswith(f"{alias} ")]
    return Stage(
        lines=parts.lines,
        text=parts.text,
        image=words[0],
        platform=parts.flags.get("platform"),
        alias=alias,
        reset=_parse_reset(parts.flags.get_all("reset")),
        comment=descriptions[0].removeprefix(alias).strip() if descriptions else "",
    )


def _split_statement(statement: Statement, escape: str) -> _StatementParts:
    word, *rest = statement.text.split(None, 1)
    name = word.upper()
    if name != "FROM" and name not in _PARSERS:
        names = ["FROM", *_PARSERS]
        hint = suggest(word, map(str.lower, names) if word.islower() else names)
        raise InvalidArgument(f"unknown instruction: {word[:64]}{hint}")
    arguments = rest[0] if rest else ""
    words, remainder = split_flags(arguments, escape)
    if name == "HEALTHCHECK":  # `parse_healthcheck` parses its flags
        words, remainder = [], arguments
    flags = parse_flags(words, _FLAGS.get(name, FlagSpec()))
    heredocs = statement.heredocs
    return _StatementParts(
        statement.lines, name, statement.text, remainder, flags, heredocs, escape
    )


def _parse_command(parts: _StatementParts) -> CommandSpec:
    words = parse_json_array(parts.arguments)
    return CommandSpec(shell_text=parts.arguments) if words is None else CommandSpec(tuple(words))


def _parse_run(parts: _StatementParts) -> Run:
    flags = parts.flags
    network, security = flags.get("network"), flags.get("security")
    if network not in _NETWORK_MODES:
        raise InvalidArgument(f'invalid network mode: "{network[:64]}"')
    if security not in _SECURITY_MODES:
        raise InvalidArgument(f'security "{security[:64]}" is not valid')
    return Run(
        lines=parts.lines,
        name=parts.name,
        text=parts.text,
        command=_parse_command(parts),
        mounts=flags.get_all("mount"),
        network="" if network == "default" else network,
        security=security,
        devices=flags.get_all("device"),
        heredocs=parts.heredocs,
    )


def _parse_cmd_or_entrypoint(parts: _StatementParts) -> CmdOrEntrypoint:
    return CmdOrEntrypoint(
        lines=parts.lines, name=parts.name, text=parts.text, command=_parse_command(parts)
    )


def _parse_paths(parts: _StatementParts) -> tuple[tuple[str, ...], str]:
    """Return the sources and the destination of COPY or ADD."""
    words = parse_json_array(parts.arguments)
    *sources, target = words if words is not None else split_at_whitespace(parts.arguments) or [""]
    if not sources:
        raise InvalidArgument(
            f"{parts.name} requires at least two arguments, but only one was provided. "
            "Destination could not be determined"
        )
    if words is None and parse_heredoc_marker(target):
        raise InvalidArgument(f"{parts.name} cannot accept a heredoc as a destination")
    return tuple(map(_normalize_source, sources) if words is None else sources), target


def _normalize_source(word: str) -> str:
    marker = parse_heredoc_marker(word)
    return f"<<{marker.name}" if marker else word


def _parse_copy(parts: _StatementParts) -> Copy:
    sources, destination = _parse_paths(parts)
    flags = parts.flags
    return Copy(
        lines=parts.lines,
        name=parts.name,
        text=parts.text,
        sources=sources,
        destination=destination,
        from_=flags.get("from"),
        chown=flags.get("chown"),
        chmod=flags.get("chmod"),
        link=bool(flags.get_bool("link")),
        parents=bool(flags.get_bool("parents")),
        exclude=flags.get_all("exclude"),
        heredocs=parts.heredocs,
    )


def _parse_add(parts: _StatementParts) -> Add:
    sources, destination = _parse_paths(parts)
    flags = parts.flags
    return Add(
        lines=parts.lines,
        name=parts.name,
        text=parts.text,
        sources=sources,
        destination=destination,
        chown=flags.get("chown"),
        chmod=flags.get("chmod"),
        link=bool(flags.get_bool("link")),
        exclude=flags.get_all("exclude"),
        heredocs=parts.heredocs,
        checksum=flags.get("checksum"),
        keep_git_dir=bool(flags.get_bool("keep-git-dir")),
        unpack=flags.get_bool("unpack"),
    )


def _parse_arg(parts: _StatementParts) -> Arg:
    words = split_words(parts.arguments, parts.escape)
    if not words:
        raise InvalidArgument("ARG requires at least one argument")
    variables = [word.partition("=") for word in words]
    if not all(name for name, _, _ in variables):
        raise InvalidArgument("ARG names can not be blank")
    return Arg(
        lines=parts.lines,
        name=parts.name,
        text=parts.text,
        variables=tuple((name, value if equals else None) for name, equals, value in variables),
    )


def _parse_key_values(parts: _StatementParts) -> KeyValueInstruction | Unset:
    if parts.flags.get_bool("unset"):
        return _to_unset(
            parts, _parse_unset(parts.name, split_words(parts.arguments, parts.escape))
        )
    pairs, is_legacy = parse_key_values(parts.name, parts.arguments, parts.escape)
    return KeyValueInstruction(
        lines=parts.lines,
        name=parts.name,
        text=parts.text,
        pairs=tuple(pairs),
        is_legacy=is_legacy,
    )


def _parse_single_argument(parts: _StatementParts) -> SimpleInstruction:
    """Parse an instruction whose single argument is the rest of the line."""
    if not parts.arguments:
        raise InvalidArgument(f"{parts.name} requires exactly one argument")
    return _to_simple_instruction(parts, [parts.arguments])


def _parse_expose(parts: _StatementParts) -> SimpleInstruction:
    return _to_simple_instruction(parts, split_at_whitespace(parts.arguments))


def _parse_volume(parts: _StatementParts) -> SimpleInstruction | Unset:
    words = parse_json_array(parts.arguments)
    words = split_at_whitespace(parts.arguments) if words is None else words
    if not all(word.strip() for word in words):
        raise InvalidArgument("VOLUME specified can not be an empty string")
    volume = _to_simple_instruction(parts, [word.strip() for word in words])
    return _to_unset(parts, volume.words) if parts.flags.get_bool("unset") else volume


def _to_unset(parts: _StatementParts, names: tuple[str, ...]) -> Unset:
    return Unset(lines=parts.lines, name=parts.name, text=parts.text, names=names)


def _parse_shell(parts: _StatementParts) -> SimpleInstruction:
    words = parse_json_array(parts.arguments)
    if words is None and parts.arguments:
        raise InvalidArgument("SHELL requires the arguments to be in JSON form")
    return _to_simple_instruction(parts, words or [])


def _to_simple_instruction(parts: _StatementParts, words: list[str]) -> SimpleInstruction:
    if not words:
        raise InvalidArgument(f"{parts.name} requires at least one argument")
    return SimpleInstruction(
        lines=parts.lines, name=parts.name, text=parts.text, words=tuple(words)
    )


def _parse_healthcheck(parts: _StatementParts) -> Healthcheck:
    if not parts.arguments:
        raise InvalidArgument("HEALTHCHECK requires at least one argument")
    parse_healthcheck(parts.arguments, parts.escape)
    return Healthcheck(
        lines=parts.lines, name=parts.name, text=parts.text, arguments=parts.arguments
    )


def _parse_onbuild(parts: _StatementParts) -> OnBuild:
    """Parse ONBUILD, and validate its trigger."""
    text = parts.arguments
    if not text:
        raise InvalidArgument("ONBUILD requires at least one argument")
    check_trigger(text)
    parse_statement(Statement(parts.lines, text, parts.heredocs), parts.escape)
    documents = [f"\n{heredoc.content}{heredoc.name}" for heredoc in parts.heredocs]
    return OnBuild(
        lines=parts.lines,
        name=parts.name,
        text=parts.text,
        trigger="".join([text, *documents]),
    )


_PARSERS: dict[str, Callable[[_StatementParts], Instruction]] = {
    "ADD": _parse_add,
    "ARG": _parse_arg,
    "CMD": _parse_cmd_or_entrypoint,
    "COPY": _parse_copy,
    "ENTRYPOINT": _parse_cmd_or_entrypoint,
    "ENV": _parse_key_values,
    "EXPOSE": _parse_expose,
    "HEALTHCHECK": _parse_healthcheck,
    "LABEL": _parse_key_values,
    "MAINTAINER": _parse_single_argument,
    "ONBUILD": _parse_onbuild,
    "RUN": _parse_run,
    "SHELL": _parse_shell,
    "STOPSIGNAL": _parse_single_argument,
    "USER": _parse_single_argument,
    "VOLUME": _parse_volume,
    "WORKDIR": _parse_single_argument,
}


def _parse_reset(texts: Sequence[str]) -> tuple[str, ...]:
    """Return the distinct fields of `--reset=field,field`. Errors: InvalidArgument."""
    fields = [field for text in texts for field in text.split(",")]
    for field in fields:
        if field not in _RESET_FIELDS:
            lower = field.lower()
            hint = (
                f" (did you mean {lower}?)"
                if lower in _RESET_FIELDS
                else suggest(lower, _RESET_FIELDS)
            )
            raise InvalidArgument(f'invalid FROM --reset value: "{field[:64]}"{hint}')
    return tuple(dict.fromkeys(fields))


def _parse_unset(instruction: str, names: Sequence[str]) -> tuple[str, ...]:
    """Validate and return the names after `--unset` in ENV or LABEL. Errors: InvalidArgument."""
    if not names:
        raise InvalidArgument(f"{instruction} --unset requires at least one argument")
    for name in names:
        if "=" in name:
            raise InvalidArgument(f"{instruction} --unset does not accept values: {name[:200]}")
    return tuple(names)
