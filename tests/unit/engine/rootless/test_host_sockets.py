"""The channel that passes sockets from the supervisor to the daemon."""

import socket
from concurrent.futures import ThreadPoolExecutor

import pytest

from engine.rootless.host_sockets import HostSockets, serve_request
from skep.api.errors import Unavailable


@pytest.fixture
def ends():
    daemon_end, supervisor_end = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with daemon_end, supervisor_end:
        yield daemon_end, supervisor_end


def test_late_reply_is_not_taken_for_the_next_request(ends):
    daemon_end, supervisor_end = ends
    sockets = HostSockets(daemon_end, timeout_s=0.001)
    with pytest.raises(Unavailable):
        sockets.create(socket.AF_INET, socket.SOCK_STREAM)
    serve_request(supervisor_end)
    daemon_end.settimeout(60)
    with ThreadPoolExecutor() as pool:
        pool.submit(serve_request, supervisor_end)
        with sockets.create(socket.AF_INET, socket.SOCK_DGRAM) as sock:
            assert (sock.type, sock.get_inheritable()) == (socket.SOCK_DGRAM, False)


def test_error_of_the_supervisor_reaches_the_daemon(ends):
    with ThreadPoolExecutor() as pool:
        pool.submit(serve_request, ends[1])
        with pytest.raises(OSError, match="family not supported"):
            HostSockets(ends[0], timeout_s=60).create(9999, socket.SOCK_STREAM)
