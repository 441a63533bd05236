"""The short form of a stack's revision, by which users tell two releases apart."""

from __future__ import annotations

import re
from typing import Final

from msgspec import Struct

from skep.process.printable import sanitize_line

_HASH: Final = re.compile(r"\A([0-9a-f]{7})[0-9a-f]{33,57}\b")
_MAX_SUBJECT_LENGTH: Final = 50


class StackRelease(Struct, frozen=True, kw_only=True):
    """A stack's revision, with its short commit and the start of its message."""

    Number: int
    Commit: str = ""
    Message: str = ""

    def describe(self) -> str:
        """Return the number with its notes, as in `7 (3f2a1c9: Fix the search)`."""
        notes = ": ".join(filter(None, (self.Commit, self.Message)))
        return f"{self.Number} ({notes})" if notes else str(self.Number)


def build_release(number: int, commit: str, message: str) -> StackRelease:
    """Shorten a revision's commit and message to fit into a line."""
    subject = sanitize_line(message.partition("\n")[0].rstrip())
    if len(subject) > _MAX_SUBJECT_LENGTH:
        subject = f"{subject[: _MAX_SUBJECT_LENGTH - 3]}..."
    return StackRelease(Number=number, Commit=_HASH.sub(r"\1", commit), Message=subject)
