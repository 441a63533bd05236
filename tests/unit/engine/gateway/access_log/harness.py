"""Read a whole access log."""

from __future__ import annotations

from engine.gateway.access_log.reader import read_page
from skep.api.gateway_logs import GatewayLogFilter, PageRequest

EVERYTHING = GatewayLogFilter()


def read_all(directory, wanted=EVERYTHING, *, is_reversed=False, limit=500):
    entries, start, end = [], (), ()
    while True:
        request = PageRequest(start=start, end=end, is_reversed=is_reversed, limit=limit)
        page = read_page(directory, request, wanted)
        entries += page.Entries
        start, end = tuple(page.Start), tuple(page.End)
        if start == end:
            return entries
