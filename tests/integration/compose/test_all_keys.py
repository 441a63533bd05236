"""No key of the Compose specification is dropped: each has an effect, or is named in a message."""

from __future__ import annotations

import copy
import io
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from skep.client.compose.core.report import ComposeError
from skep.client.compose.load import load_stack
from tests.integration.compose.corpus import DIRECTORY, SHELL
from tests.support.docker_plugins import CONFIGS, needs_plugins

KeyPath = tuple[str | int, ...]  # "*" is a name that the user chooses, and 0 an item of a list

_HONOURED = yaml.safe_load((DIRECTORY / "keys/honoured.yaml").read_text())


def _load(document: dict[str, Any]) -> tuple[object, str]:
    """Return the spec and the builds, unless the document is refused, and the messages."""
    stdin = io.BytesIO(json.dumps(document).encode())
    try:
        loaded = load_stack(["-"], None, SHELL, cwd=DIRECTORY / "keys", stdin=stdin)
    except ComposeError as error:
        return None, error.message
    problems = [text for b in loaded.builds.values() for text in (*b.errors, *b.warnings)]
    return (loaded.spec, loaded.builds), "\n".join([*loaded.warnings, *problems])


def _read_schema(plugin: Path) -> dict[str, Any]:
    """Return the JSON schema that is embedded in Compose's program."""
    program = plugin.read_bytes()
    start = program.rindex(b"{", 0, program.index(b'"compose_spec.json"'))
    return json.JSONDecoder().raw_decode(program[start : start + 200_000].decode("latin-1"))[0]


def _walk_schema(node: dict[str, Any], root: dict[str, Any], path: KeyPath) -> Iterator[KeyPath]:
    if "$ref" in node:
        node = root["definitions"][node["$ref"].rpartition("/")[2]]
    for alternative in node.get("oneOf", ()):
        yield from _walk_schema(alternative, root, path)
    if "items" in node:
        yield from _walk_schema(node["items"], root, (*path, 0))
    for pattern, child in node.get("patternProperties", {}).items():
        if pattern != "^x-":
            yield from _walk_schema(child, root, (*path, "*"))
    for key, child in node.get("properties", {}).items():
        yield (*path, key)
        yield from _walk_schema(child, root, (*path, key))


def _find(value: Any, pattern: KeyPath) -> KeyPath | None:
    """Return the first path in a value that matches a pattern."""
    if not pattern:
        return ()
    if not isinstance(value, list if pattern[0] == 0 else dict):
        return None
    for key, child in enumerate(value) if isinstance(value, list) else value.items():
        if pattern[0] in (key, "*", 0) and (rest := _find(child, pattern[1:])) is not None:
            return (key, *rest)
    return None


def _edit(parent: KeyPath) -> tuple[dict[str, Any], dict[Any, Any]]:
    """Return a copy of the document with all honoured keys, and its mapping at a path."""
    document = mapping = copy.deepcopy(_HONOURED)
    for key in parent:
        mapping = mapping[key]
    return document, mapping


def _has_effect(path: KeyPath, complete: object) -> bool:
    document, mapping = _edit(path[:-1])
    del mapping[path[-1]]
    return _load(document)[0] != complete


def _is_named(pattern: KeyPath) -> bool:
    parent = _find(_HONOURED, pattern[:-1])
    if parent is None:
        return True  # the key that contains it is named
    document, mapping = _edit(parent)
    mapping[pattern[-1]] = ["a"]
    messages = _load(document)[1]
    return any(f"{pattern[-1]}: {word}" in messages for word in ("ignored", "not supported"))


@needs_plugins
def test_every_key_of_the_specification_has_an_effect_or_is_named() -> None:
    schemas = [_read_schema(config / "cli-plugins/docker-compose") for config in CONFIGS]
    patterns = {pattern for schema in schemas for pattern in _walk_schema(schema, schema, ())}
    complete, messages = _load(_HONOURED)
    assert complete is not None, messages
    assert len(patterns) > 250

    dropped = {
        pattern
        for pattern in patterns
        if not (
            _has_effect(path, complete)
            if (path := _find(_HONOURED, pattern))
            else _is_named(pattern)
        )
    }

    # `version` is obsolete. The others need no action: all ports are open, or `up` alone uses them.
    needless = {("services", "*", key) for key in ("attach", "develop", "expose")}
    assert dropped == {("version",), *needless}
