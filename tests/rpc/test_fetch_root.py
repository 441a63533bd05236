"""A joining node fetches the root certificate from a manager, or reports why it cannot."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio

from skep.api.swarm_errors import FingerprintMismatch, InvalidJoinToken
from skep.pki.certificates import to_der, to_pem
from skep.pki.errors import BadCertificate, ManagerUnreachable
from skep.pki.join import derive_join_ca
from skep.pki.root import fetch_root
from skep.pki.tokens import new_join_token
from skep.pki.trust import TrustStore
from tests.rpc.auth_server import MANAGER, AuthServer, auth_server
from tests.support.authority import DAY, Authority


@pytest_asyncio.fixture
async def server() -> AsyncIterator[AuthServer]:
    """Yield a running server."""
    async with auth_server() as instance:
        yield instance


async def test_fetch_returns_the_root_that_the_token_pins(server: AuthServer) -> None:
    assert to_pem(server.root.certificate) == await fetch_root(server.address, server.token)


async def test_token_of_another_root_is_a_mismatch(server: AuthServer) -> None:
    foreign = new_join_token(to_der(Authority().certificate))

    with pytest.raises(FingerprintMismatch):
        await fetch_root(server.address, foreign)


async def test_unknown_secret_is_an_invalid_token(server: AuthServer) -> None:
    guessed = new_join_token(to_der(server.root.certificate))

    with pytest.raises(InvalidJoinToken):
        await fetch_root(server.address, guessed)


async def test_rotated_token_is_an_invalid_token(server: AuthServer) -> None:
    """A replay after the rotation."""
    root = server.root.certificate
    assert await fetch_root(server.address, server.token)

    server.set_trust(TrustStore((root,), (derive_join_ca(new_join_token(to_der(root))),)))

    with pytest.raises(InvalidJoinToken):
        await fetch_root(server.address, server.token)


async def test_new_root_is_fetched_while_the_old_one_is_still_trusted(server: AuthServer) -> None:
    new = Authority("next")
    token = new_join_token(to_der(new.certificate))
    both = TrustStore((server.root.certificate, new.certificate), (derive_join_ca(token),))

    server.set_trust(both, new.issue(MANAGER).credentials(*both.roots))

    assert to_pem(new.certificate) == await fetch_root(server.address, token)


async def test_refused_connection_is_reported(server: AuthServer, unused_tcp_port: int) -> None:
    with pytest.raises(ManagerUnreachable, match="refused"):
        await fetch_root(f"127.0.0.1:{unused_tcp_port}", server.token)


@pytest.mark.parametrize("address", ["127.0.0.1", "", "127.0.0.1:http"])
async def test_address_without_a_port_is_reported(server: AuthServer, address: str) -> None:
    with pytest.raises(ManagerUnreachable, match="no port"):
        await fetch_root(address, server.token)


@pytest.mark.parametrize("greeting", [b"", b"SSH-2.0-x\r\n", b"\x16\x03\x01\xff\xff" + b"x" * 999])
async def test_other_protocol_on_the_port_is_reported(server: AuthServer, greeting: bytes) -> None:
    async def send_garbage(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(greeting)
        writer.close()

    async with await asyncio.start_server(send_garbage, "127.0.0.1", 0) as listener:
        address = f"127.0.0.1:{listener.sockets[0].getsockname()[1]}"

        with pytest.raises(ManagerUnreachable):
            await fetch_root(address, server.token)


async def test_silent_server_times_out(server: AuthServer) -> None:
    async def stay_silent(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read()
        writer.close()

    async with await asyncio.start_server(stay_silent, "127.0.0.1", 0) as listener:
        address = f"127.0.0.1:{listener.sockets[0].getsockname()[1]}"

        with pytest.raises(ManagerUnreachable, match=r"within 0\.2 s"):
            await fetch_root(address, server.token, timeout_s=0.2)


async def test_clock_outside_the_roots_validity_is_reported() -> None:
    async with auth_server(Authority(starts_in=DAY)) as server:
        with pytest.raises(BadCertificate, match="set the clock"):
            await fetch_root(server.address, server.token)


async def test_older_tls_is_refused(server: AuthServer) -> None:
    host, _, port = server.address.rpartition(":")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    with pytest.warns(DeprecationWarning, match="TLSv1"):
        context.minimum_version = ssl.TLSVersion.TLSv1
    with pytest.warns(DeprecationWarning, match="TLSv1"):
        context.maximum_version = ssl.TLSVersion.TLSv1_1
    context.set_ciphers("ALL:@SECLEVEL=0")

    with pytest.raises((ssl.SSLError, ConnectionError)):
        await asyncio.open_connection(host, int(port), ssl=context)
