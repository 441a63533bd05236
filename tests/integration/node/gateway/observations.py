"""Read the gateway's access log and traffic counters."""

from __future__ import annotations

from collections import defaultdict

from engine.gateway.access_log.reader import read_page
from skep.api.gateway_logs import GatewayLogFilter, PageRequest
from skep.api.types.networking.gateway import RequestCount
from tests.support.waiting import until


def read_entries(harness):
    entries, request = [], PageRequest()
    while True:
        page = read_page(harness.log_directory, request, GatewayLogFilter())
        entries += page.Entries
        if page.Start == page.End:
            return entries
        request = PageRequest(start=tuple(page.Start))


async def wait_for_entries(harness, count):
    await until(lambda: len(read_entries(harness)) >= count)
    return read_entries(harness)


class Totals(defaultdict):
    """The sums of a proxy's reports, by service and task."""

    def __init__(self, harness):
        super().__init__(RequestCount)
        self.harness = harness

    async def take(self):
        for row in await self.harness.proxy.take_traffic():
            self[row.service_id, row.task_id] += row.count
        return {key: (count.requests, count.errors) for key, count in self.items()}

    async def wait_for(self, expected):
        async def has_arrived():
            return await self.take() == expected

        await until(has_arrived)
