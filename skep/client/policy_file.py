"""Read a trust or access policy from a YAML or JSON file, including any files it refers to.

The file's keys correspond to the fields of the API types. Case, hyphens and underscores are
ignored, so `public-key` matches `PublicKey`.
"""

from __future__ import annotations

import base64
import difflib
import re
import textwrap
from pathlib import Path
from typing import Any, Final, TypeVar

import msgspec
from msgspec import inspect

from skep.api.errors import InvalidArgument
from skep.api.policy_keys import format_key
from skep.client.compose.core.report import Location
from skep.client.compose.core.scalars import resolve_scalar
from skep.client.compose.core.yaml_nodes import Node
from skep.client.compose.files import STDIN, Files

T = TypeVar("T", bound=msgspec.Struct)

_FILE_SUFFIX: Final = "file"
_EXTENSION_PREFIX: Final = "x-"
"""As in a compose file, top-level keys with this prefix are ignored, but can define anchors."""
_PEM_LABELS: Final = {
    "PublicKey": "PUBLIC KEY",
    "CA": "CERTIFICATE",
    "Certificates": "CERTIFICATE",
    "RevocationLists": "X509 CRL",
}
_FILE_FIELDS: Final = (*_PEM_LABELS, "TUFRoot", "TrustedRoot")
"""The fields whose text may come from files, as in `public-key-file`."""
_MANAGERS_FIELDS: Final = ("ID", "InheritedStacks")
"""The fields of a scope that only managers set."""
_INTEGER: Final = re.compile(r"[0-9]{1,15}")
_DECIMAL: Final = re.compile(r"[0-9]{1,15}(?:\.[0-9]{0,20})?|\.[0-9]{1,20}")
_DER_SEQUENCE: Final = b"\x30"


def read_policy_file(path: str, policy_type: type[T]) -> T:
    """Read a policy from `path`, where `-` means standard input. Errors: InvalidArgument."""
    files = Files(Path.cwd(), None)
    name = files.describe(path)
    documents = [node for node in files.read_yaml(path, Location("")) if not _is_null(node)]
    if len(documents) != 1:
        *keys, last_key = map(format_key, policy_type.__struct_fields__)
        raise InvalidArgument(
            f"{name}: expected one policy, with the keys {', '.join(keys)} and {last_key}"
        )
    reader = _PolicyReader(files, name, Path() if path == STDIN else Path(path).parent)
    policy = reader.read(documents[0], inspect.type_info(policy_type), "")
    return msgspec.convert(policy, policy_type)


class _PolicyReader:
    """Converts YAML nodes to typed values. Relative paths are resolved against `directory`."""

    def __init__(self, files: Files, name: str, directory: Path) -> None:
        self._files = files
        self._name = name
        self._directory = directory

    def read(self, node: Node, kind: inspect.Type, key: str) -> Any:
        match kind:
            case inspect.UnionType(types=(inner, inspect.NoneType())):
                return self.read(node, inner, key)
            case inspect.StructType():
                return self._read_struct(node, kind, key)
            case inspect.ListType(item_type=item_type):
                return [self.read(item, item_type, key) for item in _list_items(node, item_type)]
            case inspect.DictType():
                entries = self._read_mapping(node, key).items()
                return {name: self._read_text(value, name) for name, (_, value) in entries}
            case _:
                return self._read_scalar(node, kind, key)

    def _read_scalar(self, node: Node, kind: inspect.Type, key: str) -> str | float:
        match kind:
            case inspect.IntType():
                return int(self._read_number(node, key, _INTEGER, "a whole number"))
            case inspect.FloatType():
                return float(self._read_number(node, key, _DECIMAL, "a number"))
            case inspect.BoolType():
                return self._read_choice(node, key, ("true", "false")) == "true"
            case inspect.EnumType(cls=enum):
                return self._read_choice(node, key, tuple(member.value for member in enum))
            case _:
                return self._read_text(node, key)

    def _read_struct(self, node: Node, kind: inspect.StructType, parent: str) -> dict[str, Any]:
        fields = {f.name.lower(): f for f in kind.fields if f.name not in _MANAGERS_FIELDS}
        fields |= {
            f"{f.name.lower()}{_FILE_SUFFIX}": f for f in kind.fields if f.name in _FILE_FIELDS
        }
        values: dict[str, Any] = {}
        for key, (line, value) in self._read_mapping(node, parent).items():
            if not parent and key.startswith(_EXTENSION_PREFIX):
                continue
            folded = re.sub("[-_]", "", key).lower()
            if (field := fields.get(folded)) is None:
                raise self._error(line, key, _describe_unknown_key(key, kind))
            if field.name in values:
                raise self._error(line, key, f"{format_key(field.name)} is already set")
            if _is_null(value):
                continue
            if folded == field.name.lower():
                values[field.name] = self.read(value, field.type, key)
            else:
                paths = _list_items(value, field.type)
                values[field.name] = "\n".join(self._read_file(p, key, field.name) for p in paths)
        for field in kind.fields:
            if field.required and field.name not in values:
                raise self._error(node.line, parent, f"{format_key(field.name)} is missing")
        return values

    def _read_file(self, node: Node, key: str, field: str) -> str:
        """Return a file's text. DER is converted to PEM, so that several files can be joined."""
        path = str(self._directory / Path(self._read_text(node, key)).expanduser())
        location = Location(self._name, node.line, key)
        content = self._files.read_bytes(path, location)
        if field in _PEM_LABELS and content.startswith(_DER_SEQUENCE) and not content.isascii():
            label, body = _PEM_LABELS[field], textwrap.fill(base64.b64encode(content).decode(), 64)
            return f"-----BEGIN {label}-----\n{body}\n-----END {label}-----\n"
        text = self._files.read_text(path, location)
        if "PRIVATE KEY-----" in text:
            raise self._error(node.line, key, f"{path} has a private key: name the public one")
        return text

    def _read_mapping(self, node: Node, key: str) -> dict[str, tuple[int, Node]]:
        if not isinstance(node.content, dict):
            raise self._error(node.line, key, "expected a mapping of keys and values")
        return node.content

    def _read_text(self, node: Node, key: str) -> str:
        if not isinstance(node.content, str):
            raise self._error(node.line, key, "expected text")
        return node.content

    def _read_number(self, node: Node, key: str, syntax: re.Pattern[str], noun: str) -> str:
        if not isinstance(node.content, str) or not syntax.fullmatch(node.content):
            raise self._error(node.line, key, f"expected {noun}")
        return node.content

    def _read_choice(self, node: Node, key: str, choices: tuple[str, ...]) -> str:
        if (text := self._read_text(node, key).lower()) not in choices:
            raise self._error(node.line, key, f"expected one of {', '.join(choices)}")
        return text

    def _error(self, line: int, key: str, message: str) -> InvalidArgument:
        return InvalidArgument(Location(self._name, line, key).describe(message))


def _list_items(node: Node, item_type: inspect.Type) -> list[Node]:
    """Return a list's items. Also accept a single value, or a mapping keyed by item name."""
    if isinstance(node.content, list):
        return node.content
    fields = item_type.fields if isinstance(item_type, inspect.StructType) else ()
    if isinstance(node.content, dict) and any(field.name == "Name" for field in fields):
        return [_with_name(item, name, line) for name, (line, item) in node.content.items()]
    return [node]


def _with_name(item: Node, name: str, line: int) -> Node:
    if _is_null(item):
        item = Node({}, line)
    if not isinstance(item.content, dict):
        return item
    return Node({"Name": (line, Node(name, line)), **item.content}, line)


def _is_null(node: Node) -> bool:
    return node.is_plain and isinstance(node.content, str) and resolve_scalar(node.content) is None


def _describe_unknown_key(key: str, kind: inspect.StructType) -> str:
    keys = [format_key(f.name) for f in kind.fields if f.name not in _MANAGERS_FIELDS]
    keys += [f"{format_key(f.name)}-{_FILE_SUFFIX}" for f in kind.fields if f.name in _FILE_FIELDS]
    if matches := difflib.get_close_matches(key.lower()[:100], keys, n=1):
        return f"unknown key: did you mean {matches[0]}?"
    return f"unknown key: expected one of {', '.join(keys)}"
