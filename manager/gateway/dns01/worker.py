"""The child process that runs one `TxtRequest`, read as JSON from its standard input.

Its argument is the manager's process id. On failure it prints the reason, and exits with 1.
"""

from __future__ import annotations

import os
import signal
import sys
from contextlib import redirect_stdout

import msgspec

from manager.gateway.core.dns_zones import RFC2136
from manager.gateway.dns01.propagation import check_propagation
from manager.gateway.dns01.provider import call_provider
from manager.gateway.dns01.request import TxtAction, TxtError, TxtRequest
from manager.gateway.dns01.rfc2136 import send_update
from skep.process.linux import set_parent_death_signal


def main() -> int:
    """Run the request, and return the exit code."""
    # An orphan could add a value after the next leader has removed it.
    set_parent_death_signal(signal.SIGKILL)
    if os.getppid() != int(sys.argv[1]):
        return 1
    try:
        with redirect_stdout(sys.stderr):  # some providers print
            _run(msgspec.json.decode(sys.stdin.buffer.read(), type=TxtRequest))
    except TxtError as error:
        sys.stdout.write(str(error))
    except Exception as error:  # its text may hold credentials
        sys.stdout.write(f"the DNS worker failed with {type(error).__name__}")
    else:
        return 0
    return 1


def _run(request: TxtRequest) -> None:
    if request.action in (TxtAction.CHECK_PRESENT, TxtAction.CHECK_ABSENT):
        check_propagation(request)
    elif request.zone.provider == RFC2136:
        send_update(request)
    else:
        call_provider(request)


if __name__ == "__main__":
    sys.exit(main())
