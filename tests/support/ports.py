"""TCP ports for servers that bind later, or stop and bind again.

The kernel may give a port from `bind(0)` to any other process as soon as it is closed. These ports
lie below the ephemeral range, and each is reserved for one test process until that process ends.
"""

import atexit
import socket
from contextlib import ExitStack, suppress

_CANDIDATES = iter(range(22_000, 28_000))
_RESERVATIONS = ExitStack()
atexit.register(_RESERVATIONS.close)


def free_port() -> int:
    """Return an unused port of the loopback, which no other test is given."""
    for port in _CANDIDATES:
        with suppress(OSError), ExitStack() as attempt:
            # An abstract socket is a lock that the kernel releases when its process dies.
            attempt.enter_context(socket.socket(socket.AF_UNIX)).bind(f"\0skep-test-port-{port}")
            socket.create_server(("127.0.0.1", port)).close()
            _RESERVATIONS.enter_context(attempt.pop_all())
            return port
    raise AssertionError("no port is left for tests")
