"""Build the JSON Schema that editors use to complete and validate Skep's labels in a compose file.

It leaves all other keys to the schema of the Compose specification. It accepts every value that
Skep accepts, plus some invalid values that only the label's parser can detect.
"""

from __future__ import annotations

import re
from typing import Any, Final, TypeAlias

from skep.api.labels.registry import LABELS
from skep.api.labels.row import PREFIX, Label, LabelScope
from skep.api.labels.value_types import OFF_WORDS, ON_WORDS
from skep.client.compose.core.label_blocks import LABEL_PATHS, list_block_keys
from skep.client.compose.core.readers import LABEL_BLOCK
from skep.client.compose.core.schema import ENVIRONMENTS_KEY
from skep.client.label_help import describe_label

Schema: TypeAlias = dict[str, Any]

_SCALARS: Final = ["string", "number", "boolean", "null"]
_VARIABLE: Final = r"\$[{A-Za-z_]"
_QUOTES: Final = r"""[\s"']*"""
# The value kinds that the schema validates, each with the patterns for its non-keyword values.
_PATTERNS: Final = {
    "choice": [],
    "switch": [],
    "integer": [r"[0-9]+(/[Tt][Cc][Pp])?"],
    "duration": [r"([0-9.]+\s*[A-Za-z]+\s*)+"],
}
_ENVIRONMENT_KEYS: Final[dict[str, tuple[list[str], str]]] = {
    "stack": ([], "The stack's name; for a pattern, with a final *. Default: NAME-${SKEP_ENV}."),
    "context": ([], "The Docker context of the cluster."),
    "overlay": (["array"], "The compose files that are merged into the shared ones."),
    "env-file": (["array"], "The files of variables, in place of .env."),
    "variables": (["array", "object"], "Variables that override the shell's and the env files'."),
    "ttl": ([], "Makes it a preview, which is removed this long after its last deploy."),
    "data-from": ([], "The environment or stack whose data fills the new volumes."),
    "clean-with": (["array"], "The jobs that clean a copy of data, or none."),
}


def build_json_schema() -> Schema:
    """Return the schema, which follows JSON Schema draft 7."""
    return {
        "$schema": "http://json-schema.org/draft-07/schema#",
        "title": "Skep's labels in a compose file",
        "properties": {
            **{kind: {"additionalProperties": _build_object_schema(kind)} for kind in LABEL_PATHS},
            LABEL_BLOCK: {"properties": {ENVIRONMENTS_KEY: _build_environments_schema()}},
        },
        "definitions": {name: _build_value_schema(label) for name, label in LABELS.items()},
    }


def _build_environments_schema() -> Schema:
    keys = {
        key: {"type": [*_SCALARS, *types], "description": text}
        for key, (types, text) in _ENVIRONMENT_KEYS.items()
    }
    return {
        "description": "The environments that --env selects, by name or by a pattern such as pr-*.",
        "type": "object",
        "additionalProperties": {
            "type": ["object", "null"],
            "properties": keys,
            "patternProperties": {"^x-": True},
            "additionalProperties": False,
        },
    }


def _build_object_schema(kind: str) -> Schema:
    block = {"description": "Skep's labels, without `skep.`", **_build_group_schema(kind, PREFIX)}
    schema: Schema = {"properties": {LABEL_BLOCK: block}}
    for scope, path in LABEL_PATHS[kind].items():
        subschema = schema
        for key in path:
            subschema = subschema.setdefault("properties", {}).setdefault(key, {})
        subschema.update(_build_labels_schema(scope))
    return schema


def _build_labels_schema(scope: LabelScope) -> Schema:
    """Describe labels as a mapping or a `KEY=value` list. In a list, only keys are validated."""
    labels = [label for label in LABELS.values() if scope in label.scopes]
    names = [_to_pattern(label.name) for label in labels]
    allowed = "|".join([rf"(?!{_to_pattern(PREFIX)})", *(f"{name}(=|$)" for name in names)])
    key = {
        "pattern": f"^({allowed})|^[^=]*{_VARIABLE}",
        "patternErrorMessage": f"Skep reads no such label on {scope}.",
    }
    values = {row.name: {"type": _SCALARS, "allOf": [_build_ref(row)]} for row in labels}
    return {**_build_properties(values), "propertyNames": key, "items": key}


def _build_group_schema(kind: str, prefix: str) -> Schema:
    """Describe a group (the labels under one prefix) in `x-skep`. Keys may be nested or dotted."""
    keys, schemas = list_block_keys(kind, prefix), {}
    for key, label in keys.items():
        is_group = bool(list_block_keys(kind, f"{prefix}{key}."))
        schema = _build_group_schema(kind, f"{prefix}{key}.") if is_group else {"type": []}
        if label:
            lists = ["array"] if label.type.kind == "list" else []
            schema["type"] = sorted({*schema["type"], *_SCALARS, *lists})
            schema["allOf"] = [_build_ref(label)]
        if "." in key and not keys[key.partition(".")[0]]:
            schema["doNotSuggest"] = True  # editors offer the nested form
        schemas[key] = schema
        if prefix == PREFIX:
            schemas[PREFIX + key] = {**schema, "doNotSuggest": True}
    group = _build_properties(schemas)
    group["patternProperties"]["^x-"] = True
    return {"type": ["object", "null"], **group, "additionalProperties": False}


def _build_properties(schemas: dict[str, Schema]) -> Schema:
    return {
        "properties": {key: schemas[key] for key in schemas if not key.endswith("NAME")},
        "patternProperties": {
            f"^{_to_pattern(key)}$": schemas[key] for key in schemas if key.endswith("NAME")
        },
    }


def _build_value_schema(label: Label[Any]) -> Schema:
    """Describe a label's scalar values. Callers add the list and nested mapping forms."""
    details = [f"{title}: {text}" for title, text in describe_label(label).items()]
    schema: Schema = {"description": "\n".join([label.help, "", *details])}
    if label.type.words:
        schema["examples"] = [*label.type.words]
    if label.type.kind in ("integer", "list"):  # a list of numbers may be written as one number
        bounds = {"minimum": label.type.minimum, "maximum": label.type.maximum}
        schema |= {keyword: int(bound) for keyword, bound in bounds.items() if bound}
    if label.type.kind not in _PATTERNS:
        return schema
    words = [*filter(label.accepts, dict.fromkeys([*label.type.words, *ON_WORDS, *OFF_WORDS, ""]))]
    forms = "|".join([*map(_to_lenient_pattern, words), *_PATTERNS[label.type.kind]])
    schema["pattern"] = f"^{_QUOTES}({forms}){_QUOTES}$|{_VARIABLE}"
    schema["patternErrorMessage"] = message = f"Write {label.type.hint}."
    # `pattern` applies only to strings, so list the valid numbers and booleans separately.
    types = ["boolean"] if label.type.kind == "integer" else ["boolean", "number"]
    valid = [value for value in (True, False, 0, 1) if str(value).lower() in words]
    schema["if"] = {"type": types, "not": {"enum": [None, *valid]}}
    schema["then"] = {"type": "string", "errorMessage": message}
    return schema


def _build_ref(label: Label[Any]) -> Schema:
    return {"$ref": f"#/definitions/{label.name}"}


def _to_pattern(name: str) -> str:
    """Convert a label name to a regex. Avoid `re.escape`: JavaScript rejects some of its output."""
    return re.sub("NAME$", ".+", name.replace(".", r"\."))


def _to_lenient_pattern(word: str) -> str:
    """Return a regex that matches a word regardless of case and separators."""
    return "".join(
        f"[{letter.upper()}{letter}]" if letter.isalpha() else letter.replace("-", "[-_ /]*")
        for letter in word
    )
