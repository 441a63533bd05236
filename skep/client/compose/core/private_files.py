"""Find the files that may hold a project's credentials, so that builds can leave them out."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from skep.client.compose.core.env_secrets import SecretCommand
from skep.client.compose.core.report import PrivateFiles
from skep.client.compose.core.values import Section

# The application may need the script that prints a secret, as with `python manage.py`.
_PROGRAM: Final = re.compile(
    r"\.(?:py|rb|[cm]?js|ts|php|pl|go|exs|jar|sh|ps1)$|(?:^|/)(?:bin/|artisan$)"
)


def record_private_files(document: Section, private: PrivateFiles) -> None:
    """Record a document's files before an override or a profile can drop their entries."""
    for secret in _list_sections(document, "secrets"):
        if path := secret.get("file") or secret.get("sealed"):
            private.secret_files.add(path)
        if command := secret.get("command"):
            private.value_files.update(_iter_command_files(command))
    for service in _list_sections(document, "services"):
        entries = service.get("env_file")
        for entry in entries if isinstance(entries, list) else ():
            if isinstance(entry, Section) and entry.get("path"):
                private.value_files.add(entry["path"])


def list_sealed_files(document: Section) -> list[str]:
    """Return the paths of a document's sealed files."""
    return [s["sealed"] for s in _list_sections(document, "secrets") if s.get("sealed")]


def _list_sections(document: Section, kind: str) -> list[Section]:
    objects = document.get(kind)
    values = objects.values() if isinstance(objects, dict) else ()
    return [value for value in values if isinstance(value, Section)]


def _iter_command_files(command: SecretCommand) -> Iterator[str]:
    """Yield each word of the arguments as a path, also within `sh -c` and after `--file=`."""
    for argument in command.arguments[1:]:
        words = [argument]
        lexer = shlex.shlex(argument, posix=True, punctuation_chars=True)
        lexer.whitespace_split = True
        with suppress(ValueError):  # an open quote: the argument is no shell script
            words.extend(lexer)
        for word in {*words, *(word.rpartition("=")[2].removeprefix("@") for word in words)}:
            if word and "\0" not in word and not _PROGRAM.search(word):
                yield str(command.directory / word)
