"""Run the `sigstore` library in a child process.

Why a process: docs/decisions/0040-signature-verification.md
"""

from __future__ import annotations

import asyncio
import importlib.util
import os
import subprocess
import sys
from asyncio.subprocess import Process
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import msgspec
import structlog

from skep.api.errors import Unsupported
from skep.api.types.distribution.trust import SigstoreInstance
from skep.process.clock import Clock
from skep.process.commands import kill_child, start_child
from skep.signatures.core.errors import VerificationUnavailable
from skep.signatures.core.keyless import BundleCheck, SigstoreRequest, SigstoreResponse

log = structlog.get_logger(__name__)

_TIMEOUT_S = 60
_MAX_RESPONSE_BYTES = 16 << 20
_NOT_INSTALLED = (
    "keyless signatures need the extra skep-engine[sigstore], which this node lacks: run "
    f"`pip --python {sys.executable} install 'sigstore==4.6.*'` on every node"
)


def check_installed() -> None:
    """Check for the library without importing it. Errors: Unsupported."""
    importlib.invalidate_caches()  # it may have been installed since this process started
    if importlib.util.find_spec("sigstore") is None:
        raise Unsupported(_NOT_INSTALLED)


class SigstoreRunner:
    """Sends requests to one child process, which runs as long as any call is in progress."""

    def __init__(self, clock: Clock, cache_dir: Path) -> None:
        self._clock = clock
        self._cache_dir = cache_dir
        self._child: Process | None = None
        self._child_lock = asyncio.Lock()
        self._active_calls = 0

    async def keep_running(self) -> None:
        """Start the child process in advance, and keep it running until cancelled."""
        async with self._keep_child():
            with suppress(Unsupported, OSError):  # each request tries again, and reports the error
                async with self._child_lock:
                    await self._start_child()
            await asyncio.get_running_loop().create_future()

    async def verify(
        self, instance: SigstoreInstance, checks: list[BundleCheck]
    ) -> list[str | None]:
        """Return each bundle's rejection reason, or None. Errors: VerificationUnavailable."""
        request = SigstoreRequest(
            instance=instance,
            cache_dir=str(self._cache_dir),
            now_s=self._clock.now_ns() / 1e9,
            checks=checks,
        )
        try:
            async with self._keep_child(), asyncio.timeout(_TIMEOUT_S), self._child_lock:
                try:
                    response = await self._send(request)
                except ChildProcessError:  # it may have been killed while it was idle
                    response = await self._send(request)
        except Unsupported as error:
            raise VerificationUnavailable(error.message) from error
        except TimeoutError as error:
            raise VerificationUnavailable(
                f"the library sigstore did not answer within {_TIMEOUT_S} s"
            ) from error
        except (OSError, ValueError, msgspec.MsgspecError) as error:
            raise VerificationUnavailable(f"cannot run the library sigstore: {error}") from error
        if response.error:
            raise VerificationUnavailable(response.error)
        if response.warning:
            log.warning("signatures.trusted_root_not_refreshed", reason=response.warning)
        return response.reasons

    async def _send(self, request: SigstoreRequest) -> SigstoreResponse:
        child = await self._start_child()
        try:
            line = await _exchange_lines(child, msgspec.json.encode(request))
            return msgspec.json.decode(line, type=SigstoreResponse)
        except BaseException:
            # Otherwise the next request would read this request's response.
            await self._stop_child()
            raise

    @asynccontextmanager
    async def _keep_child(self) -> AsyncIterator[None]:
        self._active_calls += 1
        try:
            yield
        finally:
            self._active_calls -= 1
            if not self._active_calls:
                await self._stop_child()

    async def _start_child(self) -> Process:
        if self._child is None:
            check_installed()
            self._child = await _start_worker()
        return self._child

    async def _stop_child(self) -> None:
        child, self._child = self._child, None
        if child is not None:
            await kill_child(child)


async def _start_worker() -> Process:
    # -P keeps the working directory off the child's path; PYTHONPATH gives it this installation.
    paths = [str(Path(__file__).parents[3]), *filter(None, [os.environ.get("PYTHONPATH")])]
    return await start_child(
        *(sys.executable, "-P", "-m", "skep.signatures.keyless.worker"),
        env={**os.environ, "PYTHONPATH": os.pathsep.join(paths)},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        limit=_MAX_RESPONSE_BYTES,
    )


async def _exchange_lines(child: Process, request: bytes) -> bytes:
    """Write one line, and read one. Errors: ChildProcessError; ValueError if it is too long."""
    assert child.stdin is not None
    assert child.stdout is not None
    assert child.stderr is not None
    if not child.stdin.is_closing():  # if the child has died, its stderr may say why
        child.stdin.write(request + b"\n")
    if response := await child.stdout.readline():
        return response
    errors = await child.stderr.read()
    last_line = errors.decode(errors="replace").strip().rpartition("\n")[2]
    raise ChildProcessError(last_line or f"exit code {await child.wait()}")
