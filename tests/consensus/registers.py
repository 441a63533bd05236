"""A state machine for tests: named registers that can be written, and compared and swapped."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

import msgspec

_KEYS_PER_CHUNK = 1000


class Command(msgspec.Struct, frozen=True, array_like=True):
    """Set a register, if `expected` is None or its current value. An unset register is 0."""

    key: str
    value: int
    expected: int | None = None
    ballast: bytes = b""


_decoder = msgspec.msgpack.Decoder(Command)
_chunk_decoder = msgspec.msgpack.Decoder(dict[str, int])


class Registers:
    """Implements `StateMachine`."""

    def __init__(self) -> None:
        self.values: dict[str, int] = {}
        self.index = 0
        self._outcomes: dict[int, bool] = {}

    def apply(self, index: int, data: bytes) -> None:
        command = _decoder.decode(data)
        assert index > self.index
        self.index = index
        is_applied = command.expected in {None, self.values.get(command.key, 0)}
        if is_applied:
            self.values[command.key] = command.value
        self._outcomes[index] = is_applied
        self._outcomes.pop(index - 10_000, None)

    def outcome(self, index: int) -> bool:
        """Return whether the recent command at `index` changed its register."""
        return self._outcomes[index]

    def snapshot(self) -> Iterator[bytes]:
        return _encode_chunks(dict(self.values))

    def load(self, chunks: Iterable[bytes]) -> Callable[[int], None]:
        values: dict[str, int] = {}
        for chunk in chunks:
            values.update(_chunk_decoder.decode(chunk))

        def install(index: int) -> None:
            self.values, self.index = values, index

        return install


def _encode_chunks(values: dict[str, int]) -> Iterator[bytes]:
    keys = list(values)
    for start in range(0, max(len(keys), 1), _KEYS_PER_CHUNK):
        batch = keys[start : start + _KEYS_PER_CHUNK]
        yield msgspec.msgpack.encode({key: values[key] for key in batch})
