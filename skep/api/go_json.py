"""Decode JSON as Go's `encoding/json` does: null means absent, and field names ignore case.

A normalizer is a function that adjusts decoded JSON before msgspec converts it to a type:

- A key that differs from a field's name only by case is renamed to that field. If the field is
  then specified twice with different values, the object is rejected.
- Go clients send null for every empty list and map. A null field is dropped, so that its default
  applies. A null in a map or list becomes the element type's zero value. If the type allows None,
  the null is kept.
- A string becomes a one-element list if the type is marked with `takes_string`.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import cache
from typing import Any

import msgspec
from msgspec.inspect import (
    BoolType,
    CollectionType,
    CustomType,
    DictType,
    FloatType,
    IntType,
    Metadata,
    NoneType,
    StrType,
    StructType,
    Type,
    UnionType,
    type_info,
)

from skep.api.json_keys import DuplicateKey, check_value_count, fold_key

Normalizer = Callable[[Any], Any]

_ZERO_FACTORIES: dict[type[Type], Callable[[], Any]] = {
    BoolType: bool,
    IntType: int,
    FloatType: float,
    StrType: str,
    DictType: dict,
    StructType: dict,
}

_MALFORMED = re.compile(r"JSON is malformed: (.*) \(byte ([0-9]+)\)")
_SYNTAX_ERROR_CONTEXTS = {
    "object keys must be strings": "looking for beginning of object key string",
    "trailing comma in object": "looking for beginning of object key string",
    "trailing comma in array": "looking for beginning of value",
    "expected ':'": "after object key",
    "expected ',' or '}'": "after object key:value pair",
    "expected ',' or ']'": "after array element",
}


@cache
def get_normalizer(target_type: Any) -> Normalizer:
    """Return the function that normalizes decoded JSON for conversion to `target_type`."""
    return _NormalizerFactory().for_type(type_info(target_type))


def decode_like_go(text: str, target_type: Any) -> Any:
    """Decode JSON that is embedded in a string, such as a query parameter.

    Errors:  msgspec.MsgspecError; DuplicateKey, TooManyValues.
    """
    raw = text.encode(errors="replace")
    check_value_count(raw)
    try:
        return convert_like_go(msgspec.json.decode(raw), target_type)
    except RecursionError as error:
        raise msgspec.DecodeError("exceeded max depth") from error


def convert_like_go(value: Any, target_type: Any) -> Any:
    """Normalize decoded JSON, and convert it. Errors: msgspec.MsgspecError, DuplicateKey."""
    return msgspec.convert(get_normalizer(target_type)(value), target_type)


class _NormalizerFactory:
    """Builds one normalizer per struct and reuses it, so that recursive types terminate."""

    def __init__(self) -> None:
        self._struct_normalizers: dict[type, Normalizer] = {}

    def for_type(self, type_: Type) -> Normalizer:
        match type_:
            case StructType():
                return self._for_struct(type_)
            case DictType():
                return self._for_map(type_.value_type)
            case CollectionType():
                return self._for_list(type_.item_type)
            case Metadata(type=CollectionType() as plain, extra={"takes_string": True}):
                return self._for_list(plain.item_type, takes_string=True)
            case UnionType():
                return self._for_union(type_)
        return _identity

    def _for_struct(self, type_: StructType) -> Normalizer:
        if type_.cls in self._struct_normalizers:
            return self._struct_normalizers[type_.cls]
        fields: dict[str, tuple[bool, Normalizer]] = {}
        names_by_folded_key: dict[str, str] = {}

        def normalize(value: Any) -> Any:
            if not isinstance(value, dict):
                return value
            if not value.keys() <= fields.keys():
                return _normalize_any_case(value, fields, names_by_folded_key)
            result = {}
            for key, item in value.items():
                accepts_none, normalize_field = fields[key]
                if item is not None:
                    result[key] = item if normalize_field is _identity else normalize_field(item)
                elif accepts_none:
                    result[key] = None
            return result

        self._struct_normalizers[type_.cls] = normalize
        for field in type_.fields:
            fields[field.encode_name] = _accepts_none(field.type), self.for_type(field.type)
            names_by_folded_key.setdefault(fold_key(field.encode_name), field.encode_name)
        return normalize

    def _for_map(self, value_type: Type) -> Normalizer:
        normalize_value, zero = self.for_type(value_type), _zero_factory(value_type)

        def normalize(value: Any) -> Any:
            if not isinstance(value, dict):
                return value
            if normalize_value is _identity and None not in value.values():
                return value
            return {
                key: zero() if element is None else normalize_value(element)
                for key, element in value.items()
            }

        return normalize

    def _for_list(self, item_type: Type, *, takes_string: bool = False) -> Normalizer:
        normalize_item, zero = self.for_type(item_type), _zero_factory(item_type)

        def normalize(value: Any) -> Any:
            if takes_string and isinstance(value, str):
                return [value]
            if not isinstance(value, list) or (normalize_item is _identity and None not in value):
                return value
            return [zero() if element is None else normalize_item(element) for element in value]

        return normalize

    def _for_union(self, type_: UnionType) -> Normalizer:
        normalizers = [
            normalizer
            for part in type_.types
            if (normalizer := self.for_type(part)) is not _identity
        ]
        if len(normalizers) == 1:
            return normalizers[0]

        def normalize(value: Any) -> Any:
            for normalizer in normalizers:
                value = normalizer(value)
            return value

        return normalize if normalizers else _identity


def _normalize_any_case(
    value: dict[str, Any],
    fields: dict[str, tuple[bool, Normalizer]],
    names_by_folded_key: dict[str, str],
) -> dict[str, Any]:
    """Normalize a struct that has unknown keys, or keys that differ only in case."""
    result = {}
    seen: dict[str, Any] = {}
    for raw_key, item in value.items():
        key = raw_key if raw_key in fields else names_by_folded_key.get(fold_key(raw_key))
        if key is None:
            result[raw_key] = item
            continue
        accepts_none, normalize_field = fields[key]
        normalized = None if item is None else normalize_field(item)
        if key in seen and _canonical(seen[key]) != _canonical(normalized):
            raise DuplicateKey(raw_key)
        seen[key] = normalized
        if item is not None or accepts_none:
            result[key] = normalized
    return result


def _canonical(value: Any) -> bytes:
    """Encode a value for strict comparison, since `1 == True` in Python."""
    return msgspec.json.encode(value, order="deterministic")


def _identity(value: Any) -> Any:
    return value


def _accepts_none(type_: Type) -> bool:
    if isinstance(type_, UnionType):
        return any(_accepts_none(part) for part in type_.types)
    if isinstance(type_, Metadata):
        return _accepts_none(type_.type)
    return isinstance(type_, (NoneType, msgspec.inspect.AnyType, msgspec.inspect.RawType))


def _zero_factory(type_: Type) -> Callable[[], Any]:
    if _accepts_none(type_) or isinstance(type_, CustomType):
        return lambda: None
    if isinstance(type_, CollectionType):
        return list
    if isinstance(type_, UnionType):
        return _zero_factory(type_.types[0])
    if isinstance(type_, Metadata):
        return _zero_factory(type_.type)
    return _ZERO_FACTORIES.get(type(type_), lambda: None)


def describe_json_error(raw: bytes, reason: str) -> str:
    """Return the error message for a body that msgspec rejected with `reason`."""
    if reason == "Input data was truncated":
        return "invalid JSON: unexpected EOF"
    match = _MALFORMED.fullmatch(reason)
    if match is None:
        return f"invalid JSON: {reason}"
    kind, offset = match[1], int(match[2])
    if kind == "trailing characters":
        return "unexpected content after JSON"
    context = _SYNTAX_ERROR_CONTEXTS.get(kind)
    if kind == "invalid character" and raw[:offset].rstrip()[-1:] in b":,[":
        context = "looking for beginning of value"
    if context is None:
        return f"invalid JSON: {reason}"
    character = raw[offset : offset + 1].decode("latin-1")
    return f"invalid JSON: invalid character {character!r} {context}"
