"""The syntax tree of a Dockerfile: its stages and instructions.

Words keep their variables and quotes. The planner expands them, because the value of a variable
depends on the preceding instructions.
Source:  the Dockerfile reference, syntax 1.26.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class LineRange:
    """An inclusive range of 1-based line numbers."""

    first: int
    last: int


@dataclass(frozen=True, slots=True)
class Heredoc:
    """A here-document's name and content. For `<<-`, leading tabs are already stripped.

    `expand` is False if the name was quoted, which disables variable expansion in the content.
    """

    name: str
    content: str
    expand: bool = True


@dataclass(frozen=True, slots=True)
class CommandSpec:
    """A command in exec form (`args`) or in shell form (`shell_text`)."""

    args: tuple[str, ...] = ()
    shell_text: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Instruction:
    """Base class of instructions.

    `name` is the upper-case keyword. `text` is the whole instruction, with continued lines joined.
    """

    lines: LineRange
    name: str
    text: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Arg(Instruction):
    """ARG: names and their defaults, None if there is no default."""

    variables: tuple[tuple[str, str | None], ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyValueInstruction(Instruction):
    """ENV or LABEL, as key-value pairs. `is_legacy` marks the `ENV key value` syntax."""

    pairs: tuple[tuple[str, str], ...]
    is_legacy: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Unset(Instruction):
    """ENV, LABEL or VOLUME with `--unset`: the names to remove from the image."""

    names: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Run(Instruction):
    """RUN. `mounts` holds the raw `--mount` values, which the planner expands and parses."""

    command: CommandSpec
    mounts: tuple[str, ...] = ()
    network: str = ""
    security: str = ""
    devices: tuple[str, ...] = ()
    heredocs: tuple[Heredoc, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Copy(Instruction):
    """COPY, and the base class of ADD. A here-document source appears as `<<NAME`."""

    sources: tuple[str, ...]
    destination: str
    from_: str = ""
    chown: str = ""
    chmod: str = ""
    link: bool = False
    parents: bool = False
    exclude: tuple[str, ...] = ()
    heredocs: tuple[Heredoc, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Add(Copy):
    """ADD. If `unpack` is None, local archives are unpacked and downloaded ones are not."""

    checksum: str = ""
    keep_git_dir: bool = False
    unpack: bool | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class SimpleInstruction(Instruction):
    """EXPOSE, VOLUME, SHELL, WORKDIR, USER, STOPSIGNAL or MAINTAINER, with its arguments."""

    words: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class CmdOrEntrypoint(Instruction):
    """CMD or ENTRYPOINT."""

    command: CommandSpec


@dataclass(frozen=True, slots=True, kw_only=True)
class Healthcheck(Instruction):
    """HEALTHCHECK, with its raw arguments for `parse_healthcheck`."""

    arguments: str


@dataclass(frozen=True, slots=True, kw_only=True)
class OnBuild(Instruction):
    """ONBUILD, with the text of its trigger, which is already validated."""

    trigger: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Stage:
    """A FROM and its instructions. `image` and `platform` are unexpanded; `alias` is lower case.

    `reset` holds the values of `--reset`: parts of the configuration that are not inherited.
    """

    lines: LineRange
    text: str
    image: str
    platform: str = ""
    alias: str = ""
    reset: tuple[str, ...] = ()
    comment: str = ""
    instructions: tuple[Instruction, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Dockerfile:
    """A parsed Dockerfile.

    `directives` are the parser directives (`syntax`, `escape`, `check`), by lower-case name.
    `arguments` are the ARGs before the first FROM. `source` is the raw file, for excerpts.
    """

    filename: str
    source: bytes
    directives: Mapping[str, str] = field(default_factory=dict)
    arguments: tuple[Arg, ...] = ()
    stages: tuple[Stage, ...] = ()

    @property
    def escape(self) -> str:
        """The escape character."""
        return self.directives.get("escape", "\\")
