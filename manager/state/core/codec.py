"""Encode and decode objects field by field.

An update stores only the changed fields, and a creation stores only the non-default fields. A new
task status therefore costs one field, not a whole task. Fields that have equal values in many
objects (`Table.shared`) are deduplicated, both in a command and in memory. All other fields (`own`)
are encoded inline. Consecutive tasks usually have many equal values, so the writer and the reader
each remember the last value of every field, and reuse its encoding or its object.
"""

from __future__ import annotations

from collections import OrderedDict, defaultdict
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from sys import intern
from typing import Any, Final, Protocol

import msgspec
from msgspec import Raw, structs
from msgspec.msgpack import Decoder, Encoder

from manager.state.core.errors import UnreadableState
from manager.state.core.table_types import T, Table
from manager.state.core.tables import TABLES
from manager.state.objects.meta import Meta, StoredObject

MAX_CACHED_VALUES: Final = 4096
"""The size of a reader's cache of shared values. Beyond it, equal values may be duplicated."""

_FIELD_OVERHEAD_BYTES: Final = 8
_SHARED_FIELD_BYTES: Final = 24
_BASE_FIELD_COUNT: Final = len(structs.fields(StoredObject))
_ENCODER: Final = Encoder()


class EncodedObject(Protocol):
    """The encoded fields of an object, in a command or a snapshot."""

    @property
    def id(self) -> str:
        """The object's id."""
        ...

    @property
    def own(self) -> Mapping[str, Raw]:
        """The inline fields."""
        ...

    @property
    def shared_positions(self) -> Mapping[str, int]:
        """The other fields, as indexes into the shared values."""
        ...


class FieldCodec:
    """The codec of one kind of object.

    Fields are keyed by their stored names, which `msgspec.field(name=...)` can override. `diff`
    takes an old and a new object, and returns the fields that differ; `blank` has the defaults.
    """

    __slots__ = (
        "_decoders",
        "_interners",
        "attributes",
        "blank",
        "diff",
        "optional_types",
        "table",
    )

    def __init__(self, table: Table[Any]) -> None:
        self.table = table
        self.blank: StoredObject = table.type(id="")
        fields = structs.fields(table.type)[_BASE_FIELD_COUNT:]
        types = {f.encode_name: f.type for f in fields}
        self.attributes = {f.encode_name: f.name for f in fields}
        self.optional_types = {name: field_type | None for name, field_type in types.items()}
        self.diff = _compile_diff(self.attributes)
        self._decoders: Mapping[str, Decoder[Any]] = {n: Decoder(t) for n, t in types.items()}
        string_interners = {name: intern for name, field_type in types.items() if field_type is str}
        self._interners: Mapping[str, Callable[[Any], Any]] = {
            **string_interners,
            **table.interners,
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


def _compile_diff(attributes: Mapping[str, str]) -> Callable[[Any, Any], dict[str, Any]]:
    """Generate `diff(old, new)`, which returns the fields of `new` that differ from `old`.

    The function is generated, like dataclass methods. A loop over a task's fields is five times
    slower, and would account for a tenth of the time that the leader spends in the store.
    """
    lines = ["def diff(old, new):", "    values = {}"]
    for name, attribute in attributes.items():
        before, after = f"old.{attribute}", f"new.{attribute}"
        lines.append(f"    if {before} is not {after} and {before} != {after}:")
        lines.append(f"        values[{name!r}] = {after}")
    namespace: dict[str, Callable[[Any, Any], dict[str, Any]]] = {}
    exec("\n".join([*lines, "    return values"]), namespace)  # noqa: S102 - only our field names
    return namespace["diff"]


@cache
def get_codec(kind: str) -> FieldCodec:
    """Return the codec of a kind. Errors: UnreadableState if the kind is unknown."""
    if kind not in TABLES:
        raise UnreadableState(f"unknown kind of objects {kind!r}")
    return FieldCodec(TABLES[kind])


class FieldWriter:
    """Encodes fields, and collects shared values.

    `shared` lists the distinct shared values, which objects refer to by position. `size_bytes` is
    an upper bound on the size of the output, including names and headers.
    """

    def __init__(self) -> None:
        self.shared: list[Raw] = []
        self.size_bytes = 0
        self._positions: dict[bytes, int] = {}
        self._by_identity: dict[int, tuple[Any, int]] = {}
        self._last: dict[str, tuple[Any, Raw, int]] = {}

    def write(
        self, table: Table[T], values: Mapping[str, Any]
    ) -> tuple[dict[str, Raw], dict[str, int]]:
        """Return the encoded inline fields, and the positions of the shared fields."""
        own: dict[str, Raw] = {}
        positions: dict[str, int] = {}
        size_bytes = 0
        for name, value in values.items():
            if name in table.shared:
                positions[name] = self._add_shared_value(value)
                size_bytes += _SHARED_FIELD_BYTES
                continue
            last = self._last.get(name)
            if last is None or last[0] is not value:
                data = _ENCODER.encode(value)
                field_bytes = len(name) + len(data) + _FIELD_OVERHEAD_BYTES
                last = self._last[name] = value, Raw(data), field_bytes
            own[name] = last[1]
            size_bytes += last[2]
        self.size_bytes += size_bytes
        return own, positions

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
    """Decodes objects, and interns their field values so that equal values share memory."""

    def __init__(self) -> None:
        self._cache: OrderedDict[tuple[object, bytes], Any] = OrderedDict()
        # For each kind and field: the last encoding, its value, and the name of the attribute.
        self._last: defaultdict[FieldCodec, dict[str, tuple[Raw, Any, str]]] = defaultdict(dict)

    def read(
        self,
        codec: FieldCodec,
        base: StoredObject,
        encoded: EncodedObject,
        shared: Sequence[Raw],
        meta: Meta,
    ) -> Any:
        """Return a copy of `base` with the encoded id and fields.

        Errors:  UnreadableState.
        """
        last_fields = self._last[codec]
        values: dict[str, Any] = {"meta": meta}
        if base.id != encoded.id:  # keep an equal id's string object, which the indexes share
            values["id"] = encoded.id
        for name, raw in encoded.own.items():
            last = last_fields.get(name)
            if last is None or last[0] != raw:
                # Copy `raw`: it is a view that would keep the whole command in memory.
                value = codec.decode(name, raw)
                last = last_fields[name] = raw.copy(), value, codec.attributes[name]
            values[last[2]] = last[1]
        for name, position in encoded.shared_positions.items():
            if not 0 <= position < len(shared):
                raise UnreadableState(f"{codec.table.kind}.{name}: no shared value {position}")
            raw, last = shared[position], last_fields.get(name)
            if last is None or last[0] != raw:
                value = self._decode_shared(codec, name, raw)
                last = last_fields[name] = raw.copy(), value, codec.attributes[name]
            values[last[2]] = last[1]
        return structs.replace(base, **values)

    def _decode_shared(self, codec: FieldCodec, name: str, raw: Raw) -> Any:
        """Decode a shared value, using a cache keyed by its type and encoding.

        A service and its revision, for example, then share a single spec object.
        """
        key = (codec.optional_types.get(name), bytes(raw))
        if key in self._cache:
            self._cache.move_to_end(key)
            return self._cache[key]
        value = codec.decode(name, raw)
        if value is not None:  # never cache None: a required field may share the key
            self._cache[key] = value
        if len(self._cache) > MAX_CACHED_VALUES:
            self._cache.popitem(last=False)
        return value
