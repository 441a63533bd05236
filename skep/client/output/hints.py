"""Let a daily verb rewrite the commands that its output suggests."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from skep.api.errors import SkepError

# The first alternative skips a quoted line of a task's log.
_HINT = re.compile(r"^ *\| .*|`(skep [^`\n]+)`", re.MULTILINE)
_translate: ContextVar[Callable[[str], str]] = ContextVar("translate", default=str)


@contextmanager
def translate_hints(translate: Callable[[str], str]) -> Iterator[None]:
    """Apply a function to the commands that this block's messages and its error suggest."""
    token = _translate.set(translate)
    try:
        yield
    except SkepError as error:
        error.message = format_hints(error.message)
        raise
    finally:
        _translate.reset(token)


def format_command(command: str) -> str:
    """Return a suggested command line in the form that suits the running command."""
    return _translate.get()(command)


def format_hints(text: str) -> str:
    """Apply `format_command` to each command in backticks."""
    return _HINT.sub(lambda match: f"`{format_command(match[1])}`" if match[1] else match[0], text)
