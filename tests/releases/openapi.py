"""Record each release's OpenAPI document, and find the changes that would break its clients.

`python -m tests.releases.openapi VERSION`, as root, records what that release's daemon serves.
"""

from __future__ import annotations

import json
import lzma
import re
import sys
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.releases import RELEASES, UpgradableHost, cache_release

DOCUMENTED_RELEASES = [version for version in RELEASES if version not in ("0.1.0", "0.2.0")]
_RECORDS = Path(__file__).parents[1] / "data" / "releases"


def read_document(version: str) -> Any:
    """Return the recorded document of a release."""
    return json.loads(lzma.decompress((_RECORDS / f"{version}-openapi.json.xz").read_bytes()))


def list_breaks(old: Any, new: Any) -> list[str]:
    """Return the differences with which a client of the old document may fail."""
    operations = _index_operations(new)
    breaks = []
    for key, (route, before) in _index_operations(old).items():
        if key not in operations:
            breaks.append(f"{route} is gone")
            continue
        _, now = operations[key]
        breaks += _Comparison(old, new, is_request=True).compare_requests(route, before, now)
        breaks += _Comparison(old, new, is_request=False).compare_responses(route, before, now)
    return breaks


def _index_operations(document: Any) -> dict[str, tuple[str, Any]]:
    """Index the routes and their operations. The names of a path's parameters are never sent."""
    return {
        f"{method} {re.sub(r'{[^}]*}', '{}', path)}": (f"{method.upper()} {path}", operation)
        for path, methods in document["paths"].items()
        for method, operation in methods.items()
    }


@dataclass
class _Comparison:
    """Compares one direction of an operation. A request may accept more, a response send less."""

    old: Any
    new: Any
    is_request: bool
    _open_references: set[str] = field(default_factory=set)

    def compare_requests(self, route: str, before: Any, now: Any) -> Iterator[str]:
        if before["operationId"] != now["operationId"]:
            yield f"{route} has another operationId"
        yield from self._compare(f"{route} parameters", *map(_describe_parameters, (before, now)))
        old_body, new_body = before.get("requestBody", {}), now.get("requestBody", {})
        if new_body.get("required") and not old_body.get("required"):
            yield f"{route} body is newly required"
        yield from self._compare_content(f"{route} body", old_body, new_body)

    def compare_responses(self, route: str, before: Any, now: Any) -> Iterator[str]:
        for status, response in before["responses"].items():
            place = f"{route} response {status}"
            if status in now["responses"]:
                yield from self._compare_content(place, response, now["responses"][status])
            else:
                yield f"{place} is gone"

    def _compare_content(self, place: str, before: Any, now: Any) -> Iterator[str]:
        for media_type, content in before.get("content", {}).items():
            if media_type in now.get("content", {}):
                schema = now["content"][media_type]["schema"]
                yield from self._compare(place, content["schema"], schema)
            else:
                yield f"{place} as {media_type} is gone"

    def _compare(self, place: str, before: Any, now: Any) -> Iterator[str]:
        old, new = _list_variants(self.old, before), _list_variants(self.new, now)
        sent, accepted = (old, new) if self.is_request else (new, old)
        if "any" not in accepted and not sent.keys() <= accepted.keys():
            yield f"{place} was {' or '.join(old)}, and is {' or '.join(new)}"
        for kind in sorted(old.keys() & new.keys()):
            reference = old[kind].get("$ref")
            if reference in self._open_references:
                continue  # a recursive type
            self._open_references |= {reference} - {None}
            yield from self._compare_variant(place, old[kind], new[kind])
            self._open_references.discard(reference)

    def _compare_variant(self, place: str, before: Any, now: Any) -> Iterator[str]:
        if "enum" in now and "enum" not in before and self.is_request:
            yield f"{place} accepts only some values"
        for value in before.get("enum", ()):
            if value not in now.get("enum", [value]):
                yield f"{place} has lost the value {value!r}"
        old_items, new_items = _index_items(before), _index_items(now)
        for suffix, schema in old_items.items():
            if suffix in new_items:
                yield from self._compare(place + suffix, schema, new_items[suffix])
            else:
                yield f"{place}{suffix} is gone"
        was_required, is_required = set(before.get("required", ())), set(now.get("required", ()))
        if self.is_request:
            yield from (
                f"{place}.{x} is newly required" for x in sorted(is_required - was_required)
            )
        else:
            optional = (was_required - is_required) & set(now.get("properties", ()))
            yield from (f"{place}.{x} is now optional" for x in sorted(optional))


def _describe_parameters(operation: Any) -> Any:
    """Return the schema of an object that has the query's and the headers' parameters."""
    parameters = [x for x in operation.get("parameters", ()) if x["in"] != "path"]
    return {
        "type": "object",
        "properties": {x["name"]: x["schema"] for x in parameters},
        "required": [x["name"] for x in parameters if x.get("required")],
    }


def _list_variants(document: Any, schema: Any) -> dict[str, Any]:
    """Return a schema's alternatives by their JSON type, or by their tag in a tagged union."""
    if reference := schema.get("$ref"):
        schema = {"$ref": reference, **document["components"]["schemas"][reference.split("/")[-1]]}
    if tags := schema.get("discriminator", {}).get("mapping"):
        return {tag: _list_variants(document, {"$ref": x})["object"] for tag, x in tags.items()}
    if "anyOf" in schema:
        return {k: v for x in schema["anyOf"] for k, v in _list_variants(document, x).items()}
    if "enum" in schema:
        return {"string" if isinstance(schema["enum"][0], str) else "integer": schema}
    return {schema.get("type", "any"): schema}


def _index_items(schema: Any) -> dict[str, Any]:
    """Return the schemas of an object's fields, a map's values or an array's items."""
    items = {f".{name}": item for name, item in schema.get("properties", {}).items()}
    items |= {f"[{index}]": item for index, item in enumerate(schema.get("prefixItems", ()))}
    for key, suffix in (("items", "[]"), ("additionalProperties", ".*")):
        if isinstance(schema.get(key), dict):
            items[suffix] = schema[key]
    return items


def main() -> None:
    """Record the document of the release that the command line names."""
    [version] = sys.argv[1:]
    with hosts_on_a_lan(1, partial(UpgradableHost, program=cache_release(version))) as (host,):
        host.start()
        document = json.dumps(host.get("/openapi.json")).encode()
    (_RECORDS / f"{version}-openapi.json.xz").write_bytes(lzma.compress(document))


if __name__ == "__main__":
    main()
