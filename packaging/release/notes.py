"""A release's notes, from the changelog."""

from __future__ import annotations

import re

from release.programs import ReleaseError
from release.source import Source

_SECTION = re.compile(r"^## \[?([^\]\s]+).*\n", re.MULTILINE)
_RELATIVE_LINK = re.compile(r"\[([^\]]+)\]\((?![a-z]+:)[^)]+\)")
_UNRELEASED = "Unreleased"


def format_notes(source: Source, *, is_tagged: bool) -> str:
    """Return the changelog's first section, which must be that of the version.

    Only a build without a tag may take the section Unreleased.
    """
    _, *parts = _SECTION.split((source.path / "CHANGELOG.md").read_text("utf-8"))
    sections = {name: text.strip() for name, text in zip(parts[::2], parts[1::2], strict=True)}
    name, text = next(((name, text) for name, text in sections.items() if text), ("", ""))
    if name != source.version:
        if source.version in sections:
            raise ReleaseError(
                f"CHANGELOG.md has changes after the release {source.version}: raise the version"
            )
        if name != _UNRELEASED or is_tagged:
            raise ReleaseError(f"CHANGELOG.md must begin with `## [{source.version}] - DATE`")
    state = " This version is still in development." if name == _UNRELEASED else ""
    # The links lead into the repository, which is not beside the notes.
    text = _RELATIVE_LINK.sub(r"\1", text)
    return f"# Skep {source.version}\n\nBuilt from the commit {source.commit}.{state}\n\n{text}\n"
