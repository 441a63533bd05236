"""Find the labels that look like Skep's but have no effect, and tell typos from foreign labels."""

from __future__ import annotations

import difflib
import re
from typing import Final

from skep.api.labels.registry import GROUPS, LABELS, find_label, guess_labels
from skep.api.labels.row import PREFIX, Labels, LabelScope
from skep.api.labels.table.rollout_checks import ROLLOUT_CHECK
from skep.api.labels.value_types import AUTO

# An unknown label under one of these prefixes is always rejected.
_RESERVED_PREFIXES: Final = sorted({label.topic.prefix for label in LABELS.values()} - {""})
_LENIENT_PREFIX: Final = re.compile(r"""[\s"']{0,8}skep(?P<separator>[._-])""", re.IGNORECASE)
_SEPARATORS: Final = re.compile(r"""[\s"'._-]+""")
_MAX_COMPARED_LENGTH: Final = 48
_TYPO_SIMILARITY: Final = 0.85
_HINT_SIMILARITY: Final = 0.7


def list_ineffective_keys(labels: Labels, scope: LabelScope) -> list[str]:
    """Return the keys that have Skep's prefix, but no effect in this scope."""
    return [
        key
        for key in labels
        if _LENIENT_PREFIX.match(key) and not has_effect(key, labels[key], scope)
    ]


def has_effect(key: str, value: str, scope: LabelScope) -> bool:
    """Return whether a label applies in this scope. An auto/off label also needs a valid value."""
    label = find_label(key)
    if label is None or scope not in label.scopes:
        return False
    return label.type is not AUTO or label.find({key: value}) is not None


def diagnose_label(key: str, value: str, scope: LabelScope) -> tuple[str, bool]:
    """Return a hint for an ineffective label ("" for none), and whether to reject the label."""
    if label := find_label(key):
        if scope in label.scopes:
            return "write the value auto or off", True
        return f"Skep reads it only on {' or '.join(label.scopes)}", not label.is_internal
    return _diagnose_unknown(key, value, scope)


def _diagnose_unknown(key: str, value: str, scope: LabelScope) -> tuple[str, bool]:
    name, similarity = _find_closest_label(key[:_MAX_COMPARED_LENGTH])
    scopes = LABELS[name].scopes
    scope_hint = "" if scope in scopes else f" on {' or '.join(scopes)}"
    guess = " or ".join(guess_labels(key, value, [scope]))
    if similarity >= _TYPO_SIMILARITY:
        is_group = key.removeprefix(PREFIX) in GROUPS
        return f"write {guess if is_group and guess else name + scope_hint}", True
    for reserved_prefix in _RESERVED_PREFIXES:
        if key.lower().startswith(reserved_prefix):
            valid_labels = ", ".join(sorted(n for n in LABELS if n.startswith(reserved_prefix)))
            return f"the labels of this kind are {valid_labels}", True
    prefix = _LENIENT_PREFIX.match(key)
    if prefix is None or prefix["separator"] != ".":
        return "", False  # a label such as `skep-demo` is not meant for Skep
    is_similar = similarity >= _HINT_SIMILARITY
    guess = guess or (f"{name}{scope_hint}" if is_similar else "")
    # Clients show no warnings for secrets or the swarm, so reject the label instead.
    is_rejected = is_similar and scope in scopes and scope is not LabelScope.SERVICE
    return "Skep has no such label" + (f"; did you mean {guess}?" if guess else ""), is_rejected


def _find_closest_label(key: str) -> tuple[str, float]:
    """Return the label most similar to a key, ignoring case and separators, and its score."""
    key_parts = _SEPARATORS.split(key.lower().strip(" \t\"'"))[1:]

    def similarity(name: str) -> float:
        is_check = name.startswith(ROLLOUT_CHECK.prefix)
        if is_check and "check" not in "".join(key_parts[1:2]):
            return 0.0
        name_parts = _SEPARATORS.split(name)[1:]
        compared_parts = 2 if is_check else None
        return difflib.SequenceMatcher(
            None, "".join(key_parts[:compared_parts]), "".join(name_parts[:compared_parts])
        ).ratio()

    scores = {name: similarity(name) for name in sorted(LABELS) if not LABELS[name].is_internal}
    closest = max(scores, key=scores.__getitem__)
    return closest, scores[closest]
