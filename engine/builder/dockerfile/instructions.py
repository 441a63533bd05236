"""A Dockerfile as data: its stages and instructions, words as written.

Variables and quotes are still in the words; `plan.py` fills them in, since what a variable means
depends on the instructions before it.
Source:  the Dockerfile reference, syntax 1.26.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class LineRange:
    """The lines of a piece of the file, from 1, both included."""

    first: int
    last: int


@dataclass(frozen=True, slots=True)
class Heredoc:
    """A here-document: its name, and its content with leading tabs dropped for `<<-`.

    `expand` is False when the name was quoted: variables in the content stay as they are then.
    """

    name: str
    content: str
    expand: bool = True


@dataclass(frozen=True, slots=True)
class CommandSpec:
    """A command line: words of the JSON form, or one text for the shell."""

    words: tuple[str, ...] = ()
    shell_text: str | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Instruction:
    """Any instruction: where it stands, its name in capitals, and its text without line breaks."""

    lines: LineRange
    name: str
    text: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Arg(Instruction):
    """ARG: names with their defaults, None for none."""

    variables: tuple[tuple[str, str | None], ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyValueInstruction(Instruction):
    """ENV or LABEL: keys and values; `is_legacy` for the form `ENV key value`."""

    pairs: tuple[tuple[str, str], ...]
    is_legacy: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Unset(Instruction):
    """ENV, LABEL or VOLUME with `--unset`: what the image shall not have."""

    names: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Run(Instruction):
    """RUN: `mounts` are the texts of `--mount`, to be read after variables were filled in."""

    command: CommandSpec
    mounts: tuple[str, ...] = ()
    network: str = ""
    security: str = ""
    devices: tuple[str, ...] = ()
    heredocs: tuple[Heredoc, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Copy(Instruction):
    """COPY, and ADD by its subclass. A source that is a here-document is its `<<NAME`."""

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
    """ADD; `unpack` None means: local archives yes, downloaded ones no."""

    checksum: str = ""
    keep_git_dir: bool = False
    unpack: bool | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class SimpleInstruction(Instruction):
    """EXPOSE, VOLUME, SHELL, WORKDIR, USER, STOPSIGNAL, MAINTAINER: their words in order."""

    words: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class CmdOrEntrypoint(Instruction):
    """CMD or ENTRYPOINT."""

    command: CommandSpec


@dataclass(frozen=True, slots=True, kw_only=True)
class Healthcheck(Instruction):
    """HEALTHCHECK: what follows the instruction's name, for `core/dockerfile/health_change.py`."""

    arguments: str


@dataclass(frozen=True, slots=True, kw_only=True)
class OnBuild(Instruction):
    """ONBUILD: the trigger's text, already known to be a good instruction."""

    trigger: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Stage:
    """A FROM and what follows it. `image` and `platform` as written; `alias` in lower case.

    `reset` has the words of `--reset`: parts of the configuration that are not inherited.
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
    """A whole file.

    `directives` are those at its beginning (`syntax`, `escape`, `check`), names in lower case;
    `arguments` the ARGs before the first FROM; `source` the bytes as they came, for excerpts.
    """

    filename: str
    source: bytes
    directives: Mapping[str, str] = field(default_factory=dict)
    arguments: tuple[Arg, ...] = ()
    stages: tuple[Stage, ...] = ()

    @property
    def escape(self) -> str:
        """The letter that takes the meaning from the letter behind it."""
        return self.directives.get("escape", "\\")
