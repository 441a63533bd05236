"""Find the images that a Dockerfile's target uses, and the command that it sets.

This is an estimate, without the builder's parser. It is safe, because the node refuses an image of
the same deploy that the estimate has missed.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from skep.api.databases import is_database_server
from skep.api.references import InvalidReference, parse_normalized
from skep.api.types.deploys.stack_builds import BuildSettings
from skep.api.types.distribution.image_settings import ImageSettings
from skep.client.compose.core.build_schema import IMAGE_SCHEME

_BACKTICK_DIRECTIVE: Final = re.compile(
    r"^#[ \t]*escape[ \t]*=[ \t]*`", re.IGNORECASE | re.MULTILINE
)
_HEREDOC: Final = re.compile(r"""(?:^|\s)\d?<<-?\s?["']?([A-Za-z_][\w.-]*)""")
_FLAGS: Final = re.compile(r"(?:--\S+\s+)*")
_FROM_FLAG: Final = re.compile(r"(?:--|--mount=|,)from=([^\s,]+)", re.IGNORECASE)
_VARIABLE: Final = re.compile(r"\$(?:(\w+)|\{(\w+)(?:(:?[-+?])([^${}]*))?\})")
_MAX_NESTING: Final = 5
_MAX_NAME_LENGTH: Final = 1000


@dataclass(frozen=True, slots=True)
class Program:
    """The base of a stage, and the ENTRYPOINT, CMD and HEALTHCHECK that were set since."""

    base: str = ""
    entrypoint: tuple[str, ...] = ()
    command: tuple[str, ...] = ()
    has_health_check: bool = False

    @property
    def base_image(self) -> str:
        """The name of the base, if it is an image."""
        return self.base.removeprefix(IMAGE_SCHEME)

    def describe(self) -> ImageSettings:
        """Return the settings that the image will have, as far as its Dockerfile tells."""
        return ImageSettings(
            Entrypoint=self.entrypoint,
            Cmd=self.command,
            HealthCheck=self.has_health_check or None,
            IsPartial=True,
            Base=self.base_image,
        )

    def starts_database(self, base_image: str) -> bool:
        """Return whether the image starts its base's database server, and not a tool."""
        # A wrapper around the official entrypoint gets the server's command as CMD.
        is_whole = self.command and not self.command[0].startswith("-")
        command = self.command if is_whole else (*self.entrypoint, *self.command)
        return is_database_server(base_image, ()) and is_database_server(base_image, command)


@dataclass(frozen=True, slots=True)
class Outline:
    """A target's external sources, in the notation of named contexts, and its program."""

    sources: frozenset[str] = frozenset()
    program: Program = Program()


@dataclass(slots=True)
class _Stage:
    program: Program
    inputs: list[int | str] = field(default_factory=list)  # earlier stages and external sources


def read_outline(dockerfile: bytes, settings: BuildSettings) -> Outline:
    """Return the outline of the build's target; an empty one if the Dockerfile lacks it."""
    stages: list[_Stage] = []
    numbers: dict[str, int] = {}
    args: dict[str, str] = {}
    is_replaced = False

    def resolve(name: str) -> int | str:
        return numbers.get(name.lower(), _resolve_external(name, settings.NamedContexts))

    for keyword, flags, text in _iter_instructions(dockerfile):
        if keyword == "ARG" and not stages:
            _declare_args(text, args, settings.Args)
        elif keyword == "FROM" and (words := text.split()):
            alias = words[-1].lower() if words[2:] else ""
            is_replaced = alias in settings.NamedContexts
            base = resolve(alias if is_replaced else _expand(words[0], args))
            numbers |= dict.fromkeys(("", alias, str(len(stages))), len(stages))
            program = stages[base].program if isinstance(base, int) else Program(base)
            stages.append(_Stage(program, [base]))
        elif stages and not is_replaced:
            stages[-1].inputs += map(resolve, _FROM_FLAG.findall(_unquote(flags)))
            stages[-1].program = _set_command(stages[-1].program, keyword, text)
    if (target := numbers.get(settings.Target.lower())) is None:
        return Outline()
    used: set[int | str] = {target}
    for number in reversed(range(len(stages))):
        used.update(stages[number].inputs if number in used else ())
    return Outline(frozenset(s for s in used if isinstance(s, str) and s), stages[target].program)


def to_image_source(name: str) -> str:
    """Return `docker-image://` and an image's full name with its tag; "" for an invalid name."""
    try:
        return f"{IMAGE_SCHEME}{parse_normalized(name).with_default_tag()}"
    except InvalidReference:
        return ""


def normalize_source(source: str) -> str:
    """Return the value of a named context, with the full name if it is an image."""
    name = source.removeprefix(IMAGE_SCHEME)
    return source if name == source else to_image_source(name)


def _resolve_external(name: str, contexts: Mapping[str, str]) -> str:
    if name == "scratch" or not (source := to_image_source(name)):
        return ""
    key = parse_normalized(name).familiar.removesuffix(":latest")
    return normalize_source(contexts.get(key, source))


def _iter_instructions(dockerfile: bytes) -> Iterator[tuple[str, str, str]]:
    """Yield each instruction's keyword, flags and arguments, and skip its here-documents."""
    content = dockerfile.decode("utf-8-sig", errors="replace")
    escape = "`" if _BACKTICK_DIRECTIVE.search(content) else "\\"
    lines, parts = map(str.rstrip, content.split("\n")), []
    known_lines = {line.strip() for line in content.split("\n")}
    for line in lines:
        if not line or line.lstrip().startswith("#"):
            continue
        parts.append(line.removesuffix(escape))
        if line.endswith(escape):
            continue
        keyword, _, text = " ".join("".join(parts).split()).partition(" ")
        parts.clear()
        arguments = _FLAGS.sub("", text, count=1)
        yield keyword.upper(), text.removesuffix(arguments), arguments
        for delimiter in filter(known_lines.__contains__, _HEREDOC.findall(text)):
            next((body for body in lines if body.strip() == delimiter), None)


def _declare_args(text: str, args: dict[str, str], given: Mapping[str, str]) -> None:
    for name, has_default, default in (word.partition("=") for word in text.split()):
        if name in given or has_default:
            args[name] = given.get(name, _expand(default, args))


def _expand(text: str, args: Mapping[str, str]) -> str:
    def substitute(match: re.Match[str]) -> str:
        name, operator = match[1] or match[2], match[3] or "?"
        value = args.get(name, "")
        is_set = bool(value) if operator.startswith(":") else name in args
        if operator.endswith("+"):
            return match[4] if is_set else ""
        return match[4] if operator.endswith("-") and not is_set else value

    for _ in range(_MAX_NESTING):
        text = _VARIABLE.sub(substitute, text[:_MAX_NAME_LENGTH])
    return _unquote(text[:_MAX_NAME_LENGTH])


def _unquote(text: str) -> str:
    return text.replace('"', "").replace("'", "")


def _set_command(program: Program, keyword: str, text: str) -> Program:
    if keyword == "HEALTHCHECK":
        return replace(program, has_health_check=True)
    if keyword not in ("CMD", "ENTRYPOINT"):
        return program
    try:
        words = tuple(map(str, json.loads(text))) if text.startswith("[") else (text,)
    except (ValueError, RecursionError):
        words = (text,)
    return (
        replace(program, command=words) if keyword == "CMD" else replace(program, entrypoint=words)
    )
