"""Run blocking ACME calls in a thread, and generate account and certificate keys."""

from __future__ import annotations

import asyncio
import json
from base64 import urlsafe_b64encode
from collections.abc import Callable
from concurrent.futures import Future
from functools import partial
from hashlib import sha256
from threading import Thread
from typing import TypeVar

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from msgspec.structs import replace

from manager.gateway.acme_server import AcmeServer, ConnectAcme
from manager.gateway.core.acme_settings import AcmeSettings
from manager.gateway.core.orders import AcmeError
from manager.state.objects.certificate import ACCOUNT_ID, AcmeAccount
from skep.process.libraries import import_library

T = TypeVar("T")

_CALL_TIMEOUT_S = 120.0


def generate_key() -> bytes:
    """Generate a P-256 private key for a certificate, in PEM."""
    return _to_pem(ec.generate_private_key(ec.SECP256R1()))


def generate_account() -> AcmeAccount:
    """Generate an account key, and compute its JWK thumbprint (RFC 7638)."""
    key = ec.generate_private_key(ec.SECP256R1())
    point = key.public_key().public_numbers()
    x, y = (_base64url(number.to_bytes(32)) for number in (point.x, point.y))
    jwk = json.dumps({"crv": "P-256", "kty": "EC", "x": x, "y": y}, separators=(",", ":"))
    thumbprint = _base64url(sha256(jwk.encode()).digest())
    return AcmeAccount(id=ACCOUNT_ID, key=_to_pem(key), thumbprint=thumbprint)


class AcmeSession:
    """Caches the connection to the ACME server, and serializes calls to it."""

    def __init__(self, connect: ConnectAcme) -> None:
        self._connect = connect
        self._lock = asyncio.Lock()
        self._cached_servers: dict[tuple[AcmeSettings, bytes], AcmeServer] = {}

    async def call(
        self, settings: AcmeSettings, account_key: bytes, request: Callable[[AcmeServer], T]
    ) -> T:
        """Run a request and return its result. Errors: AcmeError."""
        async with self._lock:
            # The connection is removed from the cache during the call, so that the next call
            # reconnects after an error. The server may have lost the account, and a thread that
            # timed out may still be using the connection.
            cache_key = replace(settings, zones_id=""), account_key
            server, self._cached_servers = self._cached_servers.get(cache_key), {}
            if server is None:
                await import_library("acme.client")
                server = await _run_in_thread(partial(self._connect, settings, account_key))
            result = await _run_in_thread(partial(request, server))
            self._cached_servers = {cache_key: server}
            return result


async def _run_in_thread(function: Callable[[], T]) -> T:
    """Call a function in a daemon thread, so that a hung server cannot delay shutdown."""
    future: Future[T] = Future()

    def run() -> None:
        if future.set_running_or_notify_cancel():
            try:
                future.set_result(function())
            except Exception as error:
                future.set_exception(error)

    Thread(target=run, name="acme", daemon=True).start()
    try:
        async with asyncio.timeout(_CALL_TIMEOUT_S):  # `wait_for` can swallow a cancellation
            return await asyncio.wrap_future(future)
    except TimeoutError:
        raise AcmeError(f"the CA did not respond within {_CALL_TIMEOUT_S:.0f} s") from None


def _to_pem(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())


def _base64url(data: bytes) -> str:
    return urlsafe_b64encode(data).rstrip(b"=").decode()
