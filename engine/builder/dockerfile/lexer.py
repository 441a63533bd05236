"""Split a Dockerfile into statements: join continuations, extract here-documents and comments.

Source:  the Dockerfile reference, "Format", "Parser directives" and "Here-Documents".
"""

from __future__ import annotations

import io
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import islice

from engine.builder.dockerfile.errors import DockerfileError
from engine.builder.dockerfile.instructions import Heredoc, LineRange, Run
from engine.builder.dockerfile.words import (
    BACKSLASH,
    parse_json_array,
    split_flags,
    split_words,
    unquote,
)
from skep.api.errors import InvalidArgument

_MAX_BYTES = 16 << 20
_MAX_LINES = 100_000
_MAX_STATEMENTS = 10_000
_MAX_CHARS = 2 << 20  # total for all statements, excluding comments and here-documents
_MAX_WORDS = 100_000  # total for all statements
_WORD = re.compile(r"[^\s,]+")

_BYTE_ORDER_MARK = b"\xef\xbb\xbf"
_WINDOWS_LINE = re.compile(rb"[^\n]*+(?<=\r)")
_UTF_16_BYTE_ORDER_MARKS = (b"\xff\xfe", b"\xfe\xff")
_DIRECTIVE = re.compile(r"#\s*([a-zA-Z][a-zA-Z0-9]*)\s*=\s*(\S.*)")
_DIRECTIVES = frozenset({"syntax", "escape", "check"})


@dataclass(frozen=True, slots=True)
class Statement:
    """An instruction and its arguments, joined into one line.

    `comments` are the comment lines directly above it, without `#`. `empty_lines` are the numbers
    of empty continuation lines.
    """

    lines: LineRange
    text: str
    heredocs: tuple[Heredoc, ...] = ()
    comments: tuple[str, ...] = ()
    empty_lines: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True)
class SourceLines:
    """A file's lines without line endings, and the parser directives at its top."""

    lines: list[str]
    directives: dict[str, str] = field(default_factory=dict)
    directive_lines: int = 0

    @property
    def escape(self) -> str:
        """The escape character, which also continues lines."""
        return self.directives.get("escape", BACKSLASH)


def decode_source(source: bytes) -> SourceLines:
    """Decode a file into lines, accepting a byte order mark and CRLF line endings.

    A line that is not valid UTF-8 is decoded as Latin-1.
    Errors:  DockerfileError for a file that is too large or is not text.
    """
    if len(source) > _MAX_BYTES or source.count(b"\n") > _MAX_LINES:
        raise DockerfileError(
            f"Dockerfile exceeds maximum allowed size ({_MAX_BYTES >> 20} MiB, {_MAX_LINES} lines)"
        )
    if source.startswith(_UTF_16_BYTE_ORDER_MARKS) or b"\0" in source:
        raise DockerfileError("the Dockerfile is not UTF-8 text")
    # Non-ASCII files get a lower limit: one wide character makes Python use four bytes for every
    # character of a string.
    if len(source) > _MAX_BYTES // 4 and not source.removeprefix(_BYTE_ORDER_MARK).isascii():
        raise DockerfileError(
            f"Dockerfile exceeds maximum allowed size ({_MAX_BYTES >> 22} MiB with non-ASCII text)"
        )
    # If the first line ends in CRLF, assume that all lines do, including here-documents.
    line_suffix = b"\r" if _WINDOWS_LINE.match(source) else b""
    stream = io.BytesIO(source)
    stream.seek(len(_BYTE_ORDER_MARK) if source.startswith(_BYTE_ORDER_MARK) else 0)
    lines = [_decode_line(line.removesuffix(b"\n").removesuffix(line_suffix)) for line in stream]
    return _parse_directives(lines)


def _decode_line(line: bytes) -> str:
    try:
        return line.decode()
    except UnicodeDecodeError:
        return line.decode("latin-1")


def _parse_directives(lines: list[str]) -> SourceLines:
    """Parse the parser directives, which end at the first line that is not a directive."""
    directives: dict[str, str] = {}
    index = int(bool(lines) and lines[0].startswith("#!"))
    while index < len(lines):
        directive = _DIRECTIVE.fullmatch(lines[index].strip())
        if directive is None or (name := directive[1].lower()) not in _DIRECTIVES:
            break
        index += 1
        if name in directives:
            message = f"only one {name} parser directive can be used"
            raise DockerfileError(message, lines=[LineRange(index, index)])
        if name == "escape" and directive[2] not in {"\\", "`"}:
            message = f"invalid escape token '{directive[2][:64]}' does not match ` or \\"
            raise DockerfileError(message, lines=[LineRange(index, index)])
        directives[name] = directive[2]
    return SourceLines(lines, directives, index)


def read_statements(source: SourceLines) -> Iterator[Statement]:
    """Yield the statements in order. Errors: DockerfileError (malformed, or too many)."""
    return _Lexer(source).read()


class _Lexer:
    """Reads the lines in a single pass; `_position` is the number of lines consumed."""

    def __init__(self, source: SourceLines) -> None:
        self._lines = source.lines
        self._escape = source.escape
        self._position = source.directive_lines
        self._statement_count = 0
        self._char_count = 0
        self._word_count = 0

    def read(self) -> Iterator[Statement]:
        comments: list[str] = []
        while self._position < len(self._lines):
            line = self._lines[self._position].strip()
            if line and not line.startswith("#"):
                if (statement := self._read_statement(tuple(comments))).text:
                    yield statement
                comments.clear()
                continue
            self._position += 1
            if comment := line[1:].strip():
                comments.append(comment)
            else:
                comments.clear()

    def _read_statement(self, comments: tuple[str, ...]) -> Statement:
        first = self._position + 1
        empty_lines: list[int] = []
        text = "".join(self._read_continued_lines(empty_lines)).strip()
        self._statement_count += 1
        self._char_count += len(text)
        if self._statement_count > _MAX_STATEMENTS or self._char_count > _MAX_CHARS:
            message = f"more than {_MAX_STATEMENTS} instructions, or {_MAX_CHARS >> 20} MiB of text"
            raise DockerfileError(message, lines=[LineRange(first, self._position)])
        self._word_count += sum(1 for _ in islice(_WORD.finditer(text), _MAX_WORDS + 1))
        if self._word_count > _MAX_WORDS:
            message = f"the instructions have more than {_MAX_WORDS} words"
            raise DockerfileError(message, lines=[LineRange(first, self._position)])
        try:
            heredocs = tuple(
                self._read_heredoc(marker) for marker in find_heredoc_markers(text, self._escape)
            )
        except InvalidArgument as error:
            raise DockerfileError(error.message, lines=[LineRange(first, self._position)]) from None
        return Statement(
            LineRange(first, self._position), text, heredocs, comments, tuple(empty_lines)
        )

    def _read_continued_lines(self, empty_lines: list[int]) -> Iterator[str]:
        """Yield a statement's lines without continuation characters; record empty lines."""
        is_continued = True
        while is_continued and self._position < len(self._lines):
            line = self._lines[self._position]
            self._position += 1
            stripped = line.strip()
            if not stripped:
                empty_lines.append(self._position)
            elif not stripped.startswith("#"):
                trimmed = line.rstrip(" \t")
                is_escaped = trimmed.endswith(self._escape * 2)
                is_continued = trimmed.endswith(self._escape) and not is_escaped
                yield trimmed[:-1] if is_continued else line

    def _read_heredoc(self, marker: HeredocMarker) -> Heredoc:
        content: list[str] = []
        while self._position < len(self._lines):
            line = self._lines[self._position]
            self._position += 1
            if marker.strip_tabs:
                line = line.lstrip("\t")
            if line.removesuffix("\r") == marker.name:
                return Heredoc(marker.name, "\n".join([*content, ""]), marker.expand)
            content.append(line)
        raise InvalidArgument("unterminated heredoc")


# Here-documents: find their `<<NAME` markers, and assemble the shell command of a RUN.
#
# Source:  the Dockerfile reference, "Here-Documents".

_HEREDOC_INSTRUCTION = re.compile(r"(?:ONBUILD\s+)?(?:RUN|COPY|ADD)\s+", re.IGNORECASE)
_MARKER = re.compile(r"""[0-9]*<<(-?)((?:"[^"]*"|'[^']*'|\\.|[^\s;&|<>()"'\\]|(?!))++)(?!<)""")


@dataclass(frozen=True, slots=True)
class HeredocMarker:
    """A `<<NAME` marker.

    `strip_tabs` is true for `<<-NAME`. `expand` is false if the name is quoted.
    """

    name: str
    strip_tabs: bool
    expand: bool


def find_heredoc_markers(text: str, escape: str = BACKSLASH) -> list[HeredocMarker]:
    """Return the here-document markers of an instruction, in order.

    Errors:  InvalidArgument for malformed arguments.
    """
    start = _HEREDOC_INSTRUCTION.match(text)
    if start is None or "<<" not in text:
        return []
    _, arguments = split_flags(text[start.end() :], escape)
    if parse_json_array(arguments) is not None:
        return []
    return [marker for word in split_words(arguments) if (marker := parse_heredoc_marker(word))]


def parse_heredoc_marker(word: str) -> HeredocMarker | None:
    """Parse a word as a here-document marker; return None if it is not one."""
    match = _MARKER.match(word)
    if match is None:
        return None
    name = match[2]
    return HeredocMarker(unquote(name), bool(match[1]), not {"'", '"'} & set(name))


def find_script_heredoc(run: Run) -> Heredoc | None:
    """Return the here-document of `RUN <<NAME`, whose content is the whole script."""
    text = run.command.shell_text or ""
    match = _MARKER.fullmatch(text)
    return run.heredocs[0] if match and run.heredocs else None


def build_shell_script(run: Run) -> str:
    """Return the script that the shell runs for a shell-form RUN, including here-documents."""
    if script := find_script_heredoc(run):
        return script.content
    documents = [f"\n{heredoc.content}{heredoc.name}" for heredoc in run.heredocs]
    return "".join([run.command.shell_text or "", *documents])
