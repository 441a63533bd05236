"""Run a request for a DNS zone in a child process.

dns-lexicon sets no time-outs, and only a process can be killed. Its memory also ends with it.
"""

from __future__ import annotations

import os
import sys
from pathlib import Path

import msgspec

from manager.gateway.dns01.request import TxtError, TxtRequest
from skep.api.outbound.requests_session import build_child_environment
from skep.api.outbound.timeouts import DNS_ZONE_TIMEOUT_S
from skep.process.commands import run_command
from skep.process.printable import sanitize_line


async def send_txt_request(request: TxtRequest, timeout_s: float = DNS_ZONE_TIMEOUT_S) -> None:
    """Run a request, whose credentials travel only on standard input. Errors: TxtError."""
    try:
        result = await run_command(
            *(sys.executable, "-P", "-m", "manager.gateway.dns01.worker", str(os.getpid())),
            timeout_s=timeout_s,
            env=_build_environment(),
            stdin=msgspec.json.encode(request),
        )
    except TimeoutError:
        raise TxtError(f"no answer came within {timeout_s:.0f} s") from None
    except OSError as error:
        raise TxtError(f"cannot start the DNS worker: {error.strerror}") from error
    if result.returncode != 0:
        # Standard error is dropped, because providers print and log their requests.
        reason = sanitize_line(result.stdout.decode(errors="replace"))
        raise TxtError(reason or f"the DNS worker ended with status {result.returncode}")


def _build_environment() -> dict[str, str]:
    paths = [str(Path(__file__).parents[3]), *filter(None, [os.environ.get("PYTHONPATH")])]
    return {
        **build_child_environment(),
        "PYTHONPATH": os.pathsep.join(paths),
        # Otherwise tldextract downloads the public suffix list, and stores it in the home folder.
        "TLDEXTRACT_PUBLIC_SUFFIX_LIST_URLS": "",
        "TLDEXTRACT_CACHE": "",
        "TLDEXTRACT_CACHE_PATH": "",
    }
