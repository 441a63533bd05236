"""Statements of a Dockerfile: continued lines joined, here-documents taken out, comments apart.

Source:  the Dockerfile reference, "Format", "Parser directives" and "Here-Documents".
"""

from __future__ import annotations

import io
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import islice

from api.errors import InvalidArgument
from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.heredocs import Opening, openings
from engine.builder.dockerfile.instructions import Heredoc, LineRange
from engine.builder.dockerfile.words import BACKSLASH

_BYTES = 16 << 20
_LINES = 100_000
_STATEMENTS = 10_000
_LETTERS = 2 << 20  # of all statements together, without comments and here-documents
_WORDS = 100_000  # counted like the letters
_WORD = re.compile(r"[^\s,]+")

_BYTE_ORDER_MARK = b"\xef\xbb\xbf"
_WINDOWS_LINE = re.compile(rb"[^\n]*+(?<=\r)")
_UTF_16 = (b"\xff\xfe", b"\xfe\xff")
_DIRECTIVE = re.compile(r"#\s*([a-zA-Z][a-zA-Z0-9]*)\s*=\s*(\S.*)")
_DIRECTIVES = frozenset({"syntax", "escape", "check"})


@dataclass(frozen=True, slots=True)
class Statement:
    """An instruction and its arguments in one line.

    `comments` are those right above, without their sign; `empty_lines` those in the midst of it.
    """

    lines: LineRange
    text: str
    heredocs: tuple[Heredoc, ...] = ()
    comments: tuple[str, ...] = ()
    empty_lines: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True)
class Source:
    """A file's lines without their ends, and the directives on the first of them."""

    lines: list[str]
    directives: dict[str, str] = field(default_factory=dict)
    directive_lines: int = 0

    @property
    def escape(self) -> str:
        """The escape letter, which also continues lines."""
        return self.directives.get("escape", BACKSLASH)


def read_source(source: bytes) -> Source:
    """Return the lines of a file, however it was saved.

    A line that is not UTF-8 is read as Latin-1.
    Errors:  DockerfileError for a file that is too large, or no text.
    """
    if len(source) > _BYTES or source.count(b"\n") > _LINES:
        raise DockerfileError(
            f"Dockerfile exceeds maximum allowed size ({_BYTES >> 20} MiB, {_LINES} lines)"
        )
    if source.startswith(_UTF_16) or b"\0" in source:
        raise DockerfileError("the Dockerfile is no UTF-8 text")
    # One wide character makes Python store four bytes for each character of its text.
    if len(source) > _BYTES // 4 and not source.removeprefix(_BYTE_ORDER_MARK).isascii():
        raise DockerfileError(
            f"Dockerfile exceeds maximum allowed size ({_BYTES >> 22} MiB with non-ASCII text)"
        )
    # If the first line ends so, the editor wrote all of them so, in here-documents too.
    end = b"\r" if _WINDOWS_LINE.match(source) else b""
    stream = io.BytesIO(source)
    stream.seek(len(_BYTE_ORDER_MARK) if source.startswith(_BYTE_ORDER_MARK) else 0)
    lines = [_decoded(line.removesuffix(b"\n").removesuffix(end)) for line in stream]
    return _with_directives(lines)


def _decoded(line: bytes) -> str:
    try:
        return line.decode()
    except UnicodeDecodeError:
        return line.decode("latin-1")


def _with_directives(lines: list[str]) -> Source:
    """Return the lines, and the directives, which end at the first line that is none."""
    found: dict[str, str] = {}
    at = int(bool(lines) and lines[0].startswith("#!"))
    while at < len(lines):
        directive = _DIRECTIVE.fullmatch(lines[at].strip())
        if directive is None or (name := directive[1].lower()) not in _DIRECTIVES:
            break
        at += 1
        if name in found:
            message = f"only one {name} parser directive can be used"
            raise DockerfileError(message, lines=[LineRange(at, at)])
        if name == "escape" and directive[2] not in {"\\", "`"}:
            message = f"invalid escape token '{directive[2][:64]}' does not match ` or \\"
            raise DockerfileError(message, lines=[LineRange(at, at)])
        found[name] = directive[2]
    return Source(lines, found, at)


def read_statements(source: Source) -> Iterator[Statement]:
    """Yield the statements in order. Errors: DockerfileError, also for too many of them."""
    return _Reader(source).read()


class _Reader:
    """Goes through the lines once; `_at` is the number of lines behind it."""

    def __init__(self, source: Source) -> None:
        self._lines = source.lines
        self._escape = source.escape
        self._at = source.directive_lines
        self._statements = 0
        self._letters = 0
        self._words = 0

    def read(self) -> Iterator[Statement]:
        comments: list[str] = []
        while self._at < len(self._lines):
            line = self._lines[self._at].strip()
            if line and not line.startswith("#"):
                if (statement := self._statement(tuple(comments))).text:
                    yield statement
                comments.clear()
                continue
            self._at += 1
            if comment := line[1:].strip():
                comments.append(comment)
            else:
                comments.clear()

    def _statement(self, comments: tuple[str, ...]) -> Statement:
        first = self._at + 1
        empty: list[int] = []
        text = "".join(self._pieces(empty)).strip()
        self._statements += 1
        self._letters += len(text)
        if self._statements > _STATEMENTS or self._letters > _LETTERS:
            message = f"more than {_STATEMENTS} instructions, or {_LETTERS >> 20} MiB of them"
            raise DockerfileError(message, lines=[LineRange(first, self._at)])
        self._words += sum(1 for _ in islice(_WORD.finditer(text), _WORDS + 1))
        if self._words > _WORDS:
            message = f"the instructions have more than {_WORDS} words"
            raise DockerfileError(message, lines=[LineRange(first, self._at)])
        try:
            heredocs = tuple(self._heredoc(each) for each in openings(text, self._escape))
        except InvalidArgument as error:
            raise DockerfileError(error.message, lines=[LineRange(first, self._at)]) from None
        return Statement(LineRange(first, self._at), text, heredocs, comments, tuple(empty))

    def _pieces(self, empty: list[int]) -> Iterator[str]:
        """Yield a statement's lines without what continues them; note empty lines between."""
        is_continued = True
        while is_continued and self._at < len(self._lines):
            line = self._lines[self._at]
            self._at += 1
            bare = line.strip()
            if not bare:
                empty.append(self._at)
            elif not bare.startswith("#"):
                end = line.rstrip(" \t")
                is_continued = end.endswith(self._escape) and not end.endswith(self._escape * 2)
                yield end[:-1] if is_continued else line

    def _heredoc(self, opening: Opening) -> Heredoc:
        content: list[str] = []
        while self._at < len(self._lines):
            line = self._lines[self._at]
            self._at += 1
            if opening.drops_tabs:
                line = line.lstrip("\t")
            if line.removesuffix("\r") == opening.name:
                return Heredoc(opening.name, "\n".join([*content, ""]), opening.expand)
            content.append(line)
        raise InvalidArgument("unterminated heredoc")
