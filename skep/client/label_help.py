"""Describe labels for help output, shell completion, editors and the reference docs."""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterable
from typing import Any

from skep.api.labels.registry import GROUPS, LABELS, find_label
from skep.api.labels.row import PREFIX, Label, LabelScope, Topic
from skep.client.command import UsageError


def select_labels(word: str) -> tuple[Label[Any] | None, list[Label[Any]]]:
    """Return the label named `word`, if any, and the other labels with that prefix.

    The `skep.` prefix is optional. If no name matches, search the labels' help texts instead.
    Errors: UsageError if no label matches.
    """
    prefix = PREFIX + word.partition("=")[0].removeprefix(PREFIX).removesuffix("*")
    exact = find_label(prefix)
    others = [row for name, row in LABELS.items() if name.startswith(prefix) and row is not exact]
    if exact or others:
        return exact, others
    rest = prefix.removeprefix(PREFIX).lower()
    names = [name.removeprefix(PREFIX) for name in LABELS]
    guesses = [name for name in names if rest.rpartition(".")[2] in name.split(".")[1:]]
    if not guesses and (found := [row for row in LABELS.values() if _mentions(row, rest)]):
        return None, found
    guesses = guesses or difflib.get_close_matches(rest, [*names, *GROUPS], n=1)
    hint = " or ".join(PREFIX + guess for guess in guesses)
    advice = f"Did you mean {hint}?" if hint else "`skep help labels` lists them all."
    raise UsageError(f"Skep has no label `{prefix}`. {advice}")


def _mentions(label: Label[Any], word: str) -> bool:
    texts = [label.help, label.type.kind, label.type.hint, *(need.text for need in label.needs)]
    return re.search(rf"\b{re.escape(word)}\b", " ".join(texts).lower()) is not None


def group_by_topic(labels: Iterable[Label[Any]]) -> dict[Topic, list[Label[Any]]]:
    """Group labels by topic, in definition order."""
    groups: dict[Topic, list[Label[Any]]] = {}
    for label in labels:
        groups.setdefault(label.topic, []).append(label)
    return groups


def format_title(topic: Topic) -> str:
    """Return a topic's name as a heading."""
    return topic.name[0].upper() + topic.name[1:]


def describe_label(label: Label[Any]) -> dict[str, str]:
    """Return a label's properties, such as its value type and default, keyed by title."""
    default = [label.default and f"`{label.default}`", label.default_note]
    properties = {
        "Value": label.type.hint,
        "Default": "; ".join(filter(None, default)),
        "Needs": "; ".join(need.text for need in label.needs if not need.scope),
        "Goes on": " or ".join(label.scopes),
        "Set by": "Skep itself" if label.is_internal else label.access,
        "A change": "replaces the tasks" if label.replaces_tasks else "",
        "Since": label.since,
    }
    return {title: text for title, text in properties.items() if text}


def complete_label_name(current: str) -> dict[str, str]:
    """Map each label name to its help text, omitting the `skep.` prefix if `current` does."""
    has_prefix = PREFIX.startswith(current[: len(PREFIX)])
    return {
        label.prefix if has_prefix else label.prefix.removeprefix(PREFIX): label.help
        for label in LABELS.values()
    }


def complete_swarm_label(current: str) -> dict[str, str]:
    """Complete a swarm label: offer each `KEY=`, and after `KEY=` that label's keyword values."""
    labels = {name: row for name, row in LABELS.items() if LabelScope.SWARM in row.scopes}
    key, equals, _ = current.partition("=")
    if equals:
        return dict.fromkeys(labels[key].type.words if key in labels else (), "")
    return {f"{name}=": row.help for name, row in labels.items()}
