"""Here-documents: their openings in an instruction's text, and the shell's text with them.

Source:  the Dockerfile reference, "Here-Documents".
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from engine.builder.dockerfile.instructions import Heredoc, Run
from engine.builder.dockerfile.words import BACKSLASH, json_words, split, take_flags, without_quotes

_MAY_OPEN = re.compile(r"(?:ONBUILD\s+)?(?:RUN|COPY|ADD)\s+", re.IGNORECASE)
_OPENING = re.compile(r"""[0-9]*<<(-?)((?:"[^"]*"|'[^']*'|\\.|[^\s;&|<>()"'\\])++)(?!<)""")


@dataclass(frozen=True, slots=True)
class Opening:
    """`<<NAME`: with `drops_tabs` it was `<<-NAME`, without `expand` the name had quotes."""

    name: str
    drops_tabs: bool
    expand: bool


def openings(text: str, escape: str = BACKSLASH) -> list[Opening]:
    """Return the here-documents that an instruction opens, in order.

    Errors:  InvalidArgument for malformed arguments.
    """
    start = _MAY_OPEN.match(text)
    if start is None or "<<" not in text:
        return []
    _, arguments = take_flags(text[start.end() :], escape)
    if json_words(arguments) is not None:
        return []
    return [found for word in split(arguments) if (found := opening(word))]


def opening(word: str) -> Opening | None:
    """Return what a word opens, None if it is any other word."""
    found = _OPENING.match(word)
    if found is None:
        return None
    name = found[2]
    return Opening(without_quotes(name), bool(found[1]), not {"'", '"'} & set(name))


def script(run: Run) -> Heredoc | None:
    """Return the here-document that is the whole command of a RUN: the script itself."""
    text = run.command.shell_text or ""
    found = _OPENING.fullmatch(text)
    return run.heredocs[0] if found and run.heredocs else None


def shell_text(run: Run) -> str:
    """Return what the shell of a RUN in shell form runs, here-documents included."""
    if whole := script(run):
        return whole.content
    documents = [f"\n{each.content}{each.name}" for each in run.heredocs]
    return "".join([run.command.shell_text or "", *documents])
