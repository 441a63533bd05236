"""Here-documents: find their `<<NAME` markers, and assemble the shell command of a RUN.

Source:  the Dockerfile reference, "Here-Documents".
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from engine.builder.dockerfile.instructions import Heredoc, Run
from engine.builder.dockerfile.words import (
    BACKSLASH,
    parse_json_array,
    split_flags,
    split_words,
    unquote,
)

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
