"""Format the reference page of the table of labels."""

from __future__ import annotations

import posixpath
import re
from typing import Any

from reference.markdown import format_table
from skep.api.labels.registry import LABELS
from skep.api.labels.row import Access, Label, Prerequisite
from skep.client.label_help import describe_label, format_title, group_by_topic

_COLUMNS = ("label", "on", "value", "default", "meaning", "since")
_FEW_LABELS = 3
_INTRODUCTION = """\
# Label reference

Every label that Skep reads. `skep help labels` prints the same facts.
[Label syntax](label-syntax.md) explains how to write them, also as an `x-skep` block.

- **on**: the object that carries the label. `secret` includes configs.
- **since**: the release that all managers must run.
- Under an [access policy](roles.md), all who may change the object can set a label, unless its row
  says otherwise.
"""


def format_page() -> str:
    """Return the page."""
    lines = [_INTRODUCTION]
    for topic, labels in group_by_topic(LABELS.values()).items():
        lines += [f"## {format_title(topic)}\n", f"See {_format_link(topic.page)}.\n"]
        needs = dict.fromkeys(need for label in labels for need in label.needs)
        shared = [n for n in needs if all(n in label.needs for label in labels[1:])]
        shared = [n for n in shared if n not in labels[0].needs and len(labels) > _FEW_LABELS]
        if shared:
            lines.append(f"All labels but `{labels[0]}` need {_format_needs(shared)}.\n")
        lines.append(format_table(_COLUMNS, (_format_row(label, shared) for label in labels)))
    return "\n".join(lines)


def _format_link(page: str) -> str:
    """Return a link to a page, which is given by its path below docs/."""
    path = posixpath.relpath(page, "reference")
    return f"[{posixpath.basename(page)}]({path})"


def _format_needs(needs: list[Prerequisite]) -> str:
    return re.sub(r"skep\.[\w.=-]*\w", r"`\g<0>`", "; ".join(need.text for need in needs))


def _format_row(label: Label[Any], shared_needs: list[Prerequisite]) -> list[str]:
    facts = describe_label(label)
    meaning = [label.help]
    if needs := [need for need in label.needs if need not in shared_needs and not need.scope]:
        meaning.append(f"Needs {_format_needs(needs)}.")
    if label.replaces_tasks:
        meaning.append("A change [replaces the tasks](label-syntax.md#task-labels).")
    if label.access is not Access.USER:
        meaning.append(f"Set by {facts['Set by']}.")
    scopes = ", ".join(scope.name.lower().replace("_", " ") for scope in label.scopes)
    cells = [f"`{label}`", scopes, facts["Value"], facts.get("Default", ""), " ".join(meaning)]
    return [*cells, label.since]
