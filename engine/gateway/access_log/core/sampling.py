"""Choose the lines that become records, so that heavy traffic costs little time and disk space.

A node keeps all requests up to `_ALL_PER_S` a second. Beyond that, and for as long as the flood
lasts, it keeps `_SIMILAR_PER_S` of each kind, so that a rare request is still kept. Requests are of
one kind if they have the same service, outcome and number of digits in their duration. The last
omitted line of each kind is kept too, with the number of the others.

This loop sees every request of the node, so it parses as little as it can.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from engine.gateway.access_log.core.records import SLOW_MS, LogRecord, parse_line

_ALL_PER_S: Final = 1000
_SIMILAR_PER_S: Final = 100
_MAX_ORDINARY_PER_S: Final = 2000
_MAX_PER_S: Final = 4000
_SLOW_DIGITS: Final = len(str(SLOW_MS))
_ORDINARY_KIND: Final = re.compile(rb".*,--,[1-4]\d\d")
_DROPPED: Final = re.compile(rb"(\d+) events? dropped")

_Kind = tuple[bytes, int]


class Sampler:
    """Counts the lines of the current second, by the lines' own times."""

    def __init__(self) -> None:
        # HAProxy's threads can write a second's last lines after the next second's first.
        self._seconds = b"-", b"-"
        self._received = 0
        self._kept = 0
        self._free = _ALL_PER_S
        self._room: dict[_Kind, int] = {}

    def select(self, lines: Iterable[bytes]) -> tuple[list[LogRecord], int]:
        """Return the records in the order of time, and the number of requests that were lost."""
        kept: list[tuple[bytes, int]] = []
        omitted: dict[_Kind, list[bytes]] = {}
        for line in lines:
            try:
                outcome, duration, time_us, _ = line.split(b" ", 3)
            except ValueError:
                kept.append((line, 0))
                continue
            if not time_us.startswith(self._seconds) and time_us[:-6].isdigit():
                kept += self._summarize(omitted)
                self._start_second(time_us[:-6])
            kind = outcome, len(duration)
            if kind in omitted:
                omitted[kind].append(line)
            elif self._kept < self._free or (self._room.get(kind) != 0 and self._admit(kind)):
                self._received += 1
                self._kept += 1
                kept.append((line, 0))
            else:
                omitted[kind] = [line]
        return _parse_lines(kept + self._summarize(omitted))

    def _summarize(self, omitted: dict[_Kind, list[bytes]]) -> list[tuple[bytes, int]]:
        """Empty `omitted`, and return each kind's last line with the number of its others."""
        self._received += sum(map(len, omitted.values()))
        summaries = [(lines[-1], len(lines) - 1) for lines in omitted.values()]
        omitted.clear()
        return summaries

    def _start_second(self, second: bytes) -> None:
        previous = b"%d" % (int(second) - 1)
        is_flooded = self._received > _ALL_PER_S and previous == self._seconds[0]
        self._seconds, self._free = (second, previous), 0 if is_flooded else _ALL_PER_S
        self._received, self._kept, self._room = 0, 0, {}

    def _admit(self, kind: _Kind) -> bool:
        is_ordinary = kind[1] < _SLOW_DIGITS and _ORDINARY_KIND.fullmatch(kind[0])
        has_room = self._kept < (_MAX_ORDINARY_PER_S if is_ordinary else _MAX_PER_S)
        self._room[kind] = self._room.get(kind, _SIMILAR_PER_S) - 1 if has_room else 0
        return has_room


def _parse_lines(lines: list[tuple[bytes, int]]) -> tuple[list[LogRecord], int]:
    records, lost = [], 0
    for line, omitted in lines:
        if (record := parse_line(line, omitted)) is not None:
            records.append(record)
        else:
            lost += int(match[1]) if (match := _DROPPED.match(line)) else 1 + omitted
    return sorted(records, key=lambda record: record.time_us), lost
