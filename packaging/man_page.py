"""Rewrite the section COMMANDS of skep.1 from the table of commands."""

from __future__ import annotations

import re
from pathlib import Path

from skep.client.command_table import SECTIONS

MAN_PAGE = Path(__file__).with_name("skep.1")


def update_commands(page: str) -> str:
    """Return the page with the current commands."""
    lines = []
    for title, entries in SECTIONS.items():
        lines.append(f".SS {title}")
        for entry in entries:
            if entry.target:
                lines += [".TP", f".B {entry.name}", entry.summary.replace("`", "")]
    section = "\n".join(lines).replace("-", r"\-")
    return re.sub(r"(?s)(?<=\n\.SH COMMANDS\n).*?(?=\n\.SH )", lambda _: section, page)


if __name__ == "__main__":
    MAN_PAGE.write_text(update_commands(MAN_PAGE.read_text()))
