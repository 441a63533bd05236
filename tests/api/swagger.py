"""Validate JSON against the Engine API's Swagger 2.0 schemas, as far as Docker conforms to them.

Go encodes empty lists and maps as null, so both accept null. Other types need `x-nullable`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

_KINDS: dict[str, tuple[type, ...]] = {
    "object": (dict,),
    "array": (list,),
    "string": (str,),
    "integer": (int,),
    "number": (int, float),
    "boolean": (bool,),
}


class SwaggerSpec:
    """The Swagger document."""

    def __init__(self, document: dict[str, Any]) -> None:
        self._document = document

    def schema(self, path: str, method: str, status: int) -> dict[str, Any] | None:
        """Return the schema of a response's body; None if it has none."""
        response = self._document["paths"][path][method.lower()]["responses"].get(status, {})
        schema: dict[str, Any] | None = self._resolve(response).get("schema")
        return schema

    def violations(self, value: Any, schema: dict[str, Any], location: str = "$") -> Iterator[str]:
        """Yield a message, with the JSON path, for each violation of the schema."""
        schema = self._resolve(schema)
        for part in schema.get("allOf", ()):
            yield from self.violations(value, part, location)
        kind = schema.get("type", "object" if "properties" in schema else "")
        if value is None:
            if kind in ("string", "integer", "number", "boolean") and not schema.get("x-nullable"):
                yield f"{location}: null is not of type {kind}"
            return
        if kind and not _has_type(value, kind):
            yield f"{location}: {value!r:.60} is not of type {kind}"
            return
        if "enum" in schema and value not in schema["enum"]:
            yield f"{location}: {value!r:.60} is none of {schema['enum']}"
        if isinstance(value, dict):
            yield from self._object_violations(value, schema, location)
        if isinstance(value, list) and "items" in schema:
            for index, item in enumerate(value):
                yield from self.violations(item, schema["items"], f"{location}[{index}]")

    def _object_violations(
        self, value: dict[str, Any], schema: dict[str, Any], location: str
    ) -> Iterator[str]:
        for name in schema.get("required", ()):
            if name not in value:
                yield f"{location}.{name}: missing"
        properties = schema.get("properties", {})
        additional = schema.get("additionalProperties")
        for name, item in value.items():
            inner = properties.get(name, additional)
            if isinstance(inner, dict):
                yield from self.violations(item, inner, f"{location}.{name}")

    def _resolve(self, schema: dict[str, Any]) -> dict[str, Any]:
        while "$ref" in schema:
            target: Any = self._document
            for step in schema["$ref"].removeprefix("#/").split("/"):
                target = target[step]
            schema = target
        return schema


def _has_type(value: Any, kind: str) -> bool:
    if isinstance(value, bool) and kind != "boolean":
        return False
    return isinstance(value, _KINDS[kind])
