"""Describe a parser to the fuzzer."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from skep.api.errors import SkepError

COUNTER = b"<N>"


@dataclass(frozen=True, slots=True)
class Shape:
    """An input that can grow: `prefix`, `unit` n times, `middle`, `closing` n times, `suffix`.

    `<N>` in `unit` becomes the number of the repetition, for distinct names.
    """

    prefix: bytes = b""
    unit: bytes = b""
    middle: bytes = b""
    closing: bytes = b""
    suffix: bytes = b""

    def build(self, count: int) -> bytes:
        """Return the input with `count` repetitions."""
        units = bytearray()
        if COUNTER in self.unit:
            for number in range(count):
                units += self.unit.replace(COUNTER, b"%06d" % number)
        else:
            units += self.unit * count
        return b"".join((self.prefix, units, self.middle, self.closing * count, self.suffix))

    def largest_count(self, limit_bytes: int) -> int:
        """Return the number of repetitions that fit into `limit_bytes`."""
        fixed = len(self.build(0))
        return (limit_bytes - fixed) // max(len(self.build(1)) - fixed, 1)


@dataclass(frozen=True, slots=True, kw_only=True)
class Target:
    """A parser as the event loop calls it.

    run:          parses one input, and returns or raises one of `refusals`.
    limit_bytes:  the largest input that can reach the parser.
    shapes:       inputs that are known to be hard. Random shapes reuse their prefix and suffix.
    words:        pieces of the parser's language, from which random shapes are made.
    inline_limit_bytes:  larger inputs are parsed in a thread; their time is the longest for which
                  that thread keeps others from running.
    is_threaded:  the parser runs in a thread, so that it may take seconds.
    times_itself: `run` yields to the event loop, and returns the time of its longest turn.
    """

    name: str
    run: Callable[[bytes], object]
    limit_bytes: int
    shapes: Sequence[Shape]
    words: Sequence[bytes]
    refusals: tuple[type[Exception], ...] = (SkepError,)
    is_threaded: bool = False
    times_itself: bool = False
    inline_limit_bytes: int | None = None
