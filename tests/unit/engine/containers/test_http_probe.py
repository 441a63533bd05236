"""The node runs an HTTP health check without a process in the container."""

import asyncio
import socket
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from engine.containers.http_probe import run_http_check
from skep.api.http_check import HttpCheck
from skep.api.types.deploys.readiness import TcpListener

WEB = TcpListener(address="0.0.0.0", port=80)
DNS = TcpListener(address="127.0.0.11", port=40000)
RECORD = SimpleNamespace(sandbox_key="web")


async def ask(response, listeners=(WEB, DNS), port=0, record=RECORD):
    """Return the check's problem, and the request that the server has got."""
    client, server = socket.socketpair()
    client.settimeout(0)
    links = SimpleNamespace(
        connect_loopback=lambda *_: asyncio.sleep(0, client),
        list_listeners=lambda _: asyncio.sleep(0, listeners),
    )
    env = SimpleNamespace(networks=SimpleNamespace(links=links))
    with server:
        with client:
            server.sendall(response)
            server.shutdown(socket.SHUT_WR)
            problem = await run_http_check(env, record, HttpCheck(port, "shop.test", "/up"))
        return problem, server.recv(1000) if response else b""


@pytest.mark.parametrize(
    ("response", "problem"),
    [
        (b"HTTP/1.1 200 OK\r\n\r\n", ""),
        (b"HTTP/1.0 302 Found\r\n\r\n", ""),
        (b"HTTP/1.1 404 Not Found\r\n\r\n", "gets the status 404"),
        (b"HTTP/1.1 503 Starting\r\n\r\n", "gets the status 503"),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nup", "gets no complete HTTP response"),
        (b"SSH-2.0-OpenSSH\r\n", "gets no complete HTTP response"),
    ],
)
async def test_only_a_whole_response_from_200_to_399_passes(response, problem):
    result, request = await ask(response)

    assert result == (problem and f"GET /up on port 80 {problem}")
    assert request.startswith(b"GET /up HTTP/1.1\r\nHost: shop.test\r\n")


@pytest.mark.parametrize(
    ("listeners", "port", "problem"),
    [
        ([DNS], 80, "no TCP port is open"),
        ([WEB], 81, "port 81 is closed; open ports: 80"),
        (
            [WEB, replace(WEB, port=81)],
            0,
            "the ports 80, 81 are open: name one, as in `health: 80/up`",
        ),
        (
            [replace(WEB, address="10.0.0.2")],
            80,
            "port 80 is open on 10.0.0.2 only: bind it to 0.0.0.0",
        ),
    ],
)
async def test_port_that_cannot_be_asked_is_explained(listeners, port, problem):
    assert (await ask(b"", listeners, port))[0] == problem


async def test_container_in_the_hosts_network_gets_no_request():
    assert "the host's network" in (await ask(b"", record=SimpleNamespace(sandbox_key="")))[0]
