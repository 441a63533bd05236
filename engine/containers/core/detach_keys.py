r"""Parse detach key sequences, and detect them in a terminal's input.

Source: Engine API, `detachKeys`: single characters, or `ctrl-` with one of a-z @ [ \ ] ^ _.
"""

from __future__ import annotations

from string import ascii_lowercase

from skep.api.errors import InvalidArgument

DEFAULT_DETACH_KEYS = "ctrl-p,ctrl-q"

# The ASCII control codes 0 to 31.
_CONTROL_KEYS = {f"ctrl-{key}": code for code, key in enumerate(f"@{ascii_lowercase}[\\]^_")}


def parse_detach_keys(text: str) -> bytes:
    """Convert a sequence such as "ctrl-p,ctrl-q" to bytes. An empty string selects the default.

    Errors:  InvalidArgument naming the unknown key.
    """
    sequence = bytearray()
    for key in (text or DEFAULT_DETACH_KEYS).split(","):
        if len(key) == 1 and key.isascii():
            sequence.append(ord(key))
        elif key in _CONTROL_KEYS:
            sequence.append(_CONTROL_KEYS[key])
        else:
            raise InvalidArgument(f"Invalid detach keys ({text}) provided: unknown key {key!r}")
    return bytes(sequence)


class DetachFilter:
    """Detects the detach sequence in a terminal's input, even across chunk boundaries.

    A partial match is buffered until more input arrives, so the process never sees the sequence.
    """

    def __init__(self, sequence: bytes) -> None:
        assert sequence
        self._sequence = sequence
        self._pending = b""

    def feed(self, data: bytes) -> tuple[bytes, bool]:
        """Return the input up to the sequence, and whether it was found. The rest is dropped."""
        data = self._pending + data
        end = data.find(self._sequence)
        if end >= 0:
            self._pending = b""
            return data[:end], True
        prefix_length = self._partial_match_length(data)
        self._pending = data[len(data) - prefix_length :]
        return data[: len(data) - prefix_length], False

    def finish(self) -> bytes:
        """Return the buffered input; call this at EOF."""
        pending, self._pending = self._pending, b""
        return pending

    def _partial_match_length(self, data: bytes) -> int:
        for length in range(min(len(self._sequence) - 1, len(data)), 0, -1):
            if data.endswith(self._sequence[:length]):
                return length
        return 0
