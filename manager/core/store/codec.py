"""Encode and decode objects field by field.

An update stores the changed fields, and a create the fields that differ from their defaults. A new
task status therefore costs one field, not a whole task. Fields that have equal values in many
objects (`Table.shared`) are deduplicated, both in a command and in memory. All other fields (`own`)
are encoded inline. For those in `Table.repeated`, a reader reuses the previous object's value if
the encoding is the same.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Mapping, Sequence
from sys import intern
from typing import Any, Final

import msgspec
from msgspec import Raw, structs
from msgspec.msgpack import Decoder, Encoder

from manager.core.objects.meta import Meta, StoredObject
from manager.core.store.errors import UnreadableState
from manager.core.store.tables import TABLES, T, Table

MAX_CACHED_VALUES: Final = 4096
"""The size of a reader's cache of shared values. Beyond it, equal values may be duplicated."""

_FIELD_OVERHEAD_BYTES: Final = 8
_ENCODER: Final = Encoder()


class FieldCodec:
    """The codec of one kind of object.

    Fields are keyed by their stored names, which `msgspec.field(name=...)` can override.
    """

    __slots__ = ("_attributes", "_blank", "_decoders", "_interners", "table")

    def __init__(self, table: Table[Any]) -> None:
        self.table = table
        self._blank = table.type(id="")
        fields = [f for f in structs.fields(table.type) if f.encode_name in table.fields]
        types = {f.encode_name: f.type for f in fields}
        self._attributes = {f.encode_name: f.name for f in fields if f.name != f.encode_name}
        self._decoders: Mapping[str, Decoder[Any]] = {n: Decoder(t) for n, t in types.items()}
        string_interners = {name: intern for name, field_type in types.items() if field_type is str}
        self._interners: Mapping[str, Callable[[Any], Any]] = {
            **string_interners,
            **table.interners,
        }

    def changes(self, old: StoredObject | None, new: StoredObject) -> dict[str, Any]:
        """Return the fields that differ from `old`, or from a blank object if `old` is None."""
        base = self._blank if old is None else old
        values = self.table.values
        return {
            name: after
            for name, before, after in zip(
                self.table.fields, values(base), values(new), strict=False
            )
            if before is not after and before != after
        }

    def decode(self, name: str, raw: Raw | bytes) -> Any:
        """Return the value of a field. Errors: UnreadableState."""
        decoder = self._decoders.get(name)
        if decoder is None:
            raise UnreadableState(f"{self.table.kind} has no field {name!r}")
        try:
            value = decoder.decode(raw)
        except msgspec.MsgspecError as error:
            raise UnreadableState(f"{self.table.kind}.{name}: {error}") from error
        interner = self._interners.get(name)
        return value if interner is None else interner(value)

    def build(
        self, old: StoredObject | None, object_id: str, meta: Meta, values: Mapping[str, Any]
    ) -> Any:
        """Return a copy of `old`, or of a blank object, with these field values."""
        if not self._attributes.keys().isdisjoint(values):
            values = {self._attributes.get(name, name): value for name, value in values.items()}
        if old is not None:
            return structs.replace(old, meta=meta, **values)
        return structs.replace(self._blank, id=object_id, meta=meta, **values)


CODECS: Final[Mapping[str, FieldCodec]] = {
    kind: FieldCodec(table) for kind, table in TABLES.items()
}


def get_codec(kind: str) -> FieldCodec:
    """Return the codec of a kind. Errors: UnreadableState if the kind is unknown."""
    codec = CODECS.get(kind)
    if codec is None:
        raise UnreadableState(f"unknown kind of objects {kind!r}")
    return codec


class FieldWriter:
    """Encodes fields, and collects shared values.

    `shared` has each shared value once; objects refer to it by position.
    """

    def __init__(self) -> None:
        self.shared: list[Raw] = []
        self.size_bytes = 0
        self._positions: dict[bytes, int] = {}
        self._by_identity: dict[int, tuple[Any, int]] = {}

    def write(
        self, table: Table[T], values: Mapping[str, Any]
    ) -> tuple[dict[str, Raw], dict[str, int], int]:
        """Return the encoded own fields, the positions of the shared fields, and a size bound.

        The size is an upper bound for the own fields, including names and headers.
        """
        own: dict[str, Raw] = {}
        positions: dict[str, int] = {}
        size_bytes = 0
        for name, value in values.items():
            if name in table.shared:
                positions[name] = self._add_shared_value(value)
            else:
                data = _ENCODER.encode(value)
                own[name] = Raw(data)
                size_bytes += len(name) + len(data) + _FIELD_OVERHEAD_BYTES
        return own, positions, size_bytes

    def mark(self) -> tuple[int, int]:
        """Return the current position for `rollback_to`."""
        return len(self.shared), self.size_bytes

    def rollback_to(self, mark: tuple[int, int]) -> None:
        """Drop the shared values added since the mark."""
        count, self.size_bytes = mark
        for raw in self.shared[count:]:
            del self._positions[bytes(raw)]
        del self.shared[count:]
        self._by_identity.clear()

    def _add_shared_value(self, value: Any) -> int:
        cached = self._by_identity.get(id(value))
        if cached is not None:
            return cached[1]
        data = _ENCODER.encode(value)
        position = self._positions.get(data)
        if position is None:
            position = self._positions[data] = len(self.shared)
            self.shared.append(Raw(data))
            self.size_bytes += len(data)
        # Keep a reference to the value, so that Python cannot reuse its id.
        self._by_identity[id(value)] = (value, position)
        return position


class FieldReader:
    """Decodes fields, and interns shared values so that equal values are one object."""

    def __init__(self) -> None:
        self._cache: OrderedDict[tuple[str, str, bytes], Any] = OrderedDict()
        self._last: dict[tuple[str, str], tuple[bytes, Any]] = {}

    def read(
        self,
        codec: FieldCodec,
        own: Mapping[str, Raw],
        positions: Mapping[str, int],
        shared: Sequence[Raw],
    ) -> dict[str, Any]:
        """Return the values by field. Errors: UnreadableState."""
        repeated = codec.table.repeated
        values = {
            name: self._decode_repeated(codec, name, raw)
            if name in repeated
            else codec.decode(name, raw)
            for name, raw in own.items()
        }
        for name, position in positions.items():
            if not 0 <= position < len(shared):
                raise UnreadableState(f"{codec.table.kind}.{name}: no shared value {position}")
            values[name] = self._decode_shared(codec, name, shared[position])
        return values

    def _decode_repeated(self, codec: FieldCodec, name: str, raw: Raw) -> Any:
        """Decode a value, or reuse the previous object's value if its encoding is the same."""
        key, data = (codec.table.kind, name), bytes(raw)
        last = self._last.get(key)
        if last is None or last[0] != data:
            last = self._last[key] = data, codec.decode(name, raw)
        return last[1]

    def _decode_shared(self, codec: FieldCodec, name: str, raw: Raw) -> Any:
        key = (codec.table.kind, name, bytes(raw))
        if key in self._cache:
            self._cache.move_to_end(key)
            return self._cache[key]
        value = self._cache[key] = codec.decode(name, raw)
        if len(self._cache) > MAX_CACHED_VALUES:
            self._cache.popitem(last=False)
        return value
