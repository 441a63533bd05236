"""The asynchronous HTTP client, against a server that closes each connection without a response."""

import asyncio

import pytest
from yarl import URL

from skep.api.outbound.session import OutboundSession, ProxyPolicy, describe_failure


@pytest.mark.parametrize(("retries_reads", "expected_requests"), [(True, 2), (False, 1)])
async def test_read_is_repeated_only_if_allowed(retries_reads, expected_requests):
    requests = []

    async def drop(reader, writer):
        requests.append(await reader.readuntil(b"\r\n\r\n"))
        writer.close()

    async with (
        await asyncio.start_server(drop, "127.0.0.1", 0) as server,
        OutboundSession(ProxyPolicy.NEVER, retries_reads=retries_reads) as session,
    ):
        url = URL(f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/")
        with pytest.raises(Exception, match="Server disconnected") as failure:
            await session.request("GET", url, tls=None)

    assert describe_failure(failure.value) == "it closed the connection"
    assert len(requests) == expected_requests
