"""Rewrite the sections COMMANDS and LABELS of skep.1 from the tables of commands and labels."""

from __future__ import annotations

import re

from skep.api.labels.registry import LABELS
from skep.client.command_table import SECTIONS
from skep.client.label_help import format_title, group_by_topic


def update_page(page: str) -> str:
    """Return the page with the current commands and labels."""
    commands = []
    for title, entries in SECTIONS.items():
        commands.append(f".SS {title}")
        for entry in entries:
            if entry.target:
                commands += [".TP", f".B {entry.name}", entry.summary]
    labels = [".B skep help labels NAME", "shows the values, the default and the place of a label."]
    for topic, rows in group_by_topic(LABELS.values()).items():
        labels.append(f".SS {format_title(topic)}")
        for row in rows:
            labels += [".TP", f".B {row.name}", row.help]
    return _replace_section(_replace_section(page, "COMMANDS", commands), "LABELS", labels)


def _replace_section(page: str, title: str, lines: list[str]) -> str:
    section = "\n".join(lines).replace("`", "").replace("-", r"\-")
    return re.sub(rf"(?s)(?<=\n\.SH {title}\n).*?(?=\n\.SH )", lambda _: section, page)
