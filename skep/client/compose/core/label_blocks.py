"""Read the `x-skep` block of a service or another object, and turn it into `skep.*` labels.

Blocks are merged across files like any other mapping, and are converted to labels afterwards.
A *group* is a dotted prefix that several labels share; a block may write it as a nested mapping.
"""

from __future__ import annotations

import difflib
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from itertools import islice
from typing import Any, Final

from skep.api.labels.registry import GROUPS, LABELS, find_label, guess_labels
from skep.api.labels.row import PREFIX, Label, LabelScope
from skep.client.compose.core import readers as r
from skep.client.compose.core.readers import LABEL_BLOCK
from skep.client.compose.core.report import InvalidValue, Report
from skep.client.compose.core.values import Dictionary, Section, Value
from skep.client.compose.core.yaml_nodes import OVERRIDE, RESET

LABEL_PATHS: Final[Mapping[str, Mapping[LabelScope, tuple[str, ...]]]] = {
    "services": {LabelScope.SERVICE: ("deploy", "labels"), LabelScope.CONTAINER: ("labels",)},
    "networks": {LabelScope.NETWORK: ("labels",), LabelScope.NETWORK_OPTIONS: ("driver_opts",)},
    "volumes": {LabelScope.VOLUME: ("labels",)},
    "secrets": {LabelScope.SECRET: ("labels",)},
    "configs": {LabelScope.SECRET: ("labels",)},
}
"""Maps each top-level key and label scope to the key path of those labels within an object."""

_TYPO_SIMILARITY: Final = 0.8
_MAX_COMPARED_KEYS: Final = 100
_MAX_COMPARED_LENGTH: Final = 50


@cache
def list_block_keys(kind: str, prefix: str = PREFIX) -> Mapping[str, Label[Any] | None]:
    """Map each key allowed after a prefix to its label definition, or to None for a group."""
    keys: dict[str, Label[Any] | None] = {}
    for name, label in LABELS.items():
        is_allowed = not label.is_internal and not LABEL_PATHS[kind].keys().isdisjoint(label.scopes)
        if is_allowed and name.startswith(prefix):
            parts = name.removeprefix(prefix).split(".")
            for count in range(1, len(parts)):
                keys.setdefault(".".join(parts[:count]), None)
            keys[".".join(parts)] = label
    return keys


def label_block_of(kind: str) -> r.Reader:
    """Return a reader for an `x-skep` block, whose result is keyed by label definition name."""

    def read(value: Value) -> Dictionary:
        reader = _BlockReader(kind, value)
        if _looks_like_labels(value):
            reader.read_group(PREFIX, value)
        elif value.is_mapping:  # releases up to 0.3.0 ignored the key, so it may have other uses
            for key, entry in _iterate_entries(value):
                value.report.warn(entry.location, f"ignored: {reader.explain(PREFIX, key, entry)}")
        else:
            value.report.warn(value.location, "ignored: it is not a mapping of labels")
        return reader.block

    return read


def apply_label_blocks(model: Section, report: Report, overlays: Sequence[str]) -> None:
    """Replace each object's `x-skep` block in a merged model with the equivalent labels.

    overlays:  an environment's files. Each overrides earlier files' labels, in either spelling.
    """
    ranks = {file: rank for rank, file in enumerate(overlays, 1)}
    for kind, paths in LABEL_PATHS.items():
        for name, definition in model.get(kind, {}).items():
            if LABEL_BLOCK not in definition:
                continue
            converted = model[kind][name] = definition.copy()
            for definition_name, labels in converted.pop(LABEL_BLOCK).items():
                label_def = LABELS[definition_name]
                path = next(paths[scope] for scope in label_def.scopes if scope in paths)
                _add_labels(converted, path, label_def, labels, report, ranks)


def _add_labels(
    section: Section,
    path: tuple[str, ...],
    label_def: Label[Any],
    labels: Dictionary,
    report: Report,
    ranks: Mapping[str, int],
) -> None:
    for key in path:  # copy each section, since `extends` shares them between services
        inner = section[key].copy() if key in section else Dictionary(labels.location)
        section.put(key, inner, inner.location)
        section = inner
    for name, text in labels.items():
        if name in section:
            label_rank, block_rank = (ranks.get(s.locate(name).file, 0) for s in (section, labels))
            if label_rank > block_rank:
                continue
            if label_rank < block_rank:
                del section[name]
        if not label_def.has_same_meaning(label_def.normalize(section.get(name, text)), text):
            file, line, _ = section.locate(name)
            message = f"differs from the label {name} in {file}:{line}: remove one of them"
            report.reject(labels.locate(name), message)
        section.put(name, section.get(name, text), labels.locate(name))


def _looks_like_labels(block: Value) -> bool:
    """Return whether any key of the block starts with a label group's name, allowing for typos."""
    entries = islice(_iterate_entries(block), _MAX_COMPARED_KEYS if block.is_mapping else 0)
    keys = (key.removeprefix(PREFIX)[:_MAX_COMPARED_LENGTH] for key, _ in entries)
    words = (key.partition(".")[0].lower() for key in keys)
    return any(difflib.get_close_matches(word, GROUPS, 1, _TYPO_SIMILARITY) for word in words)


def _iterate_entries(group: Value) -> Iterator[tuple[str, Value]]:
    return ((key, entry) for key, entry in group.iterate_entries() if not key.startswith("x-"))


class _BlockReader:
    """Collects the labels of one block, whose keys may be nested, dotted, or both."""

    def __init__(self, kind: str, value: Value) -> None:
        self.block = Dictionary(value.location)
        self._kind = kind
        self._first_line = value.node.line
        self._report = value.report

    def read_group(self, prefix: str, group: Value) -> None:
        for key, entry in _iterate_entries(group):
            try:
                self._read_entry(
                    prefix, key.removeprefix(PREFIX if prefix == PREFIX else ""), entry
                )
            except InvalidValue as error:
                self._report.reject(entry.location, str(error))

    def explain(self, prefix: str, key: str, entry: Value) -> str:
        """Return the message for an unknown key."""
        if label := find_label(prefix + key):
            places = " or ".join(label.scopes)
            return "Skep sets it itself" if label.is_internal else f"Skep reads it only on {places}"
        keys = list_block_keys(self._kind, prefix)
        if matches := [other for other in keys if other.endswith(f".{key}")]:
            return f"unknown key; did you mean {' or '.join(matches)}?"
        if hint := self._report.suggest(key, keys, _TYPO_SIMILARITY):
            return f"unknown key{hint}"
        if prefix.removesuffix(".") in LABELS:
            parent = prefix.split(".")[-2]
            return f"unknown key; write `{parent}: VALUE`, and `{parent}.{min(keys)}` beside it"
        if prefix == PREFIX and (guess := self._suggest_labels(key, entry)):
            return f"unknown key; did you mean {guess}?"
        command = f"skep help labels {prefix.removeprefix(PREFIX)}".rstrip(". ")
        return f"unknown key; see `{command}`"

    def _suggest_labels(self, key: str, entry: Value) -> str:
        """Suggest labels for an unknown key, trying `key.first_child` before the key alone."""
        children = islice(_iterate_entries(entry), 1 if entry.is_mapping else 0)
        for name in (*(f"{key}.{child}" for child, _ in children), key):
            if guesses := guess_labels(PREFIX + name, "", LABEL_PATHS[self._kind]):
                return " or ".join(g.removeprefix(PREFIX).replace("=", ": ") for g in guesses)
        return ""

    def _read_entry(self, prefix: str, key: str, entry: Value) -> None:
        name, label_def = prefix + key, find_label(prefix + key)
        if label_def and label_def.name.removeprefix(PREFIX) not in list_block_keys(self._kind):
            raise InvalidValue(self.explain(prefix, key, entry))
        is_group = key in list_block_keys(self._kind, prefix)
        children = list_block_keys(self._kind, f"{name}.") if is_group else {}
        if not label_def and not children:
            raise InvalidValue(self.explain(prefix, key, entry))
        if entry.node.tag in (RESET, OVERRIDE):
            self._report.require_compose()
            if entry.node.tag == RESET or entry.is_mapping:
                self.block.replaced.update(child.name for child in children.values() if child)
            if label_def:
                self._get_labels(label_def, entry).replaced.add(name)
        if entry.node.tag == RESET or entry.is_null:
            return
        if children and entry.is_mapping:
            self.read_group(f"{name}.", entry)
        elif label_def:
            self._put(label_def, name, entry)
        else:
            raise InvalidValue(f"must be a mapping, with keys such as {next(iter(children))}")

    def _get_labels(self, label_def: Label[Any], entry: Value) -> Dictionary:
        labels: Dictionary = self.block.setdefault(label_def.name, Dictionary(entry.location))
        self.block.locations.setdefault(label_def.name, entry.location)
        return labels

    def _put(self, label_def: Label[Any], name: str, entry: Value) -> None:
        """Add a label. It may override a label from an anchor, since YAML merges are shallow."""
        labels, text = self._get_labels(label_def, entry), _read_value(label_def, entry)
        if not label_def.has_same_meaning(labels.get(name, text), text):
            line = labels.locate(name).line
            was_inherited = line < self._first_line
            if was_inherited == (entry.location.line < self._first_line):
                raise InvalidValue(f"differs from the same label in line {line}: remove one")
            if not was_inherited:
                return
        labels.put(name, text, entry.location)


def _read_value(label_def: Label[Any], value: Value) -> str:
    """Read a label's value. A number keeps its spelling, so `1.10` and `0440` do not change."""
    if value.is_list and label_def.type.kind == "list":
        text = ",".join(r.list_of(_read_item)(value))
    else:
        text = value.as_text()
        text = text.lower() if isinstance(value.as_scalar(), bool) else text
    if not label_def.accepts(text):
        raise InvalidValue(f"invalid value: write {label_def.type.hint}")
    return label_def.normalize(text)


def _read_item(item: Value) -> str:
    """Read a list item. YAML parses `- db: healthy` as a mapping, so convert it back to text."""
    if not item.is_mapping:
        return item.as_text()
    return ",".join(f"{key}:{entry.as_text()}" for key, entry in item.iterate_entries())
