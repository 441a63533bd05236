"""Run the library `sigstore` in a child process, which exits after one request.

Why a process: docs/decisions/0040-signature-verification.md
"""

from __future__ import annotations

import asyncio
import importlib.util
import os
import subprocess
import sys
from pathlib import Path

import msgspec
import structlog

from api.errors import Unsupported
from api.types.signers import SigstoreInstance
from process.clock import Clock
from signatures.core.errors import VerificationUnavailable
from signatures.core.sigstore_messages import BundleCheck, SigstoreRequest, SigstoreResponse

log = structlog.get_logger(__name__)

_TIMEOUT_S = 60
_MAX_PROCESSES = 2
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
    """Starts a bounded number of child processes that verify bundles."""

    def __init__(self, clock: Clock, cache_dir: Path) -> None:
        self._clock = clock
        self._cache_dir = cache_dir
        self._slots = asyncio.Semaphore(_MAX_PROCESSES)

    async def verify(
        self, instance: SigstoreInstance, checks: list[BundleCheck]
    ) -> list[str | None]:
        """Return for each bundle why it is invalid, or None. Errors: VerificationUnavailable."""
        request = SigstoreRequest(
            instance=instance,
            cache_dir=str(self._cache_dir),
            now_s=self._clock.now_ns() / 1e9,
            checks=checks,
        )
        try:
            check_installed()
            async with asyncio.timeout(_TIMEOUT_S), self._slots:
                output = await _run_worker(msgspec.json.encode(request))
            response = msgspec.json.decode(output, type=SigstoreResponse)
        except Unsupported as error:
            raise VerificationUnavailable(error.message) from error
        except TimeoutError as error:
            raise VerificationUnavailable(
                f"the library sigstore did not answer within {_TIMEOUT_S} s"
            ) from error
        except (OSError, msgspec.MsgspecError) as error:
            raise VerificationUnavailable(f"cannot run the library sigstore: {error}") from error
        if response.error:
            raise VerificationUnavailable(response.error)
        if response.warning:
            log.warning("signatures.trusted_root_not_refreshed", reason=response.warning)
        return response.reasons


async def _run_worker(request: bytes) -> bytes:
    # -P keeps the working directory off the child's path; PYTHONPATH gives it this installation.
    paths = [str(Path(__file__).parents[2]), *filter(None, [os.environ.get("PYTHONPATH")])]
    child = await asyncio.create_subprocess_exec(
        *(sys.executable, "-P", "-m", "signatures.keyless.worker"),
        env={**os.environ, "PYTHONPATH": os.pathsep.join(paths)},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
    )
    try:
        output, errors = await child.communicate(request)
    finally:
        if child.returncode is None:
            child.kill()
            await child.wait()
    if child.returncode != 0:
        last_line = errors.decode(errors="replace").strip().rpartition("\n")[2]
        raise ChildProcessError(last_line or f"exit code {child.returncode}")
    return output
