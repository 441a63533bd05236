"""The thread that sends a command's input may end it while the reader closes the transport."""

import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from threading import Barrier

import pytest

from skep.client.connection.ssh import SshTransport
from skep.client.core.endpoint import parse_endpoint


@pytest.fixture
def frequent_thread_switches():
    interval_s = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    yield
    sys.setswitchinterval(interval_s)


def test_input_with_unsent_data_may_be_closed_by_two_threads(frequent_thread_switches):
    barrier, errors = Barrier(2), []

    def close_together(close):
        barrier.wait()
        with suppress(BrokenPipeError):
            close()

    with ThreadPoolExecutor(2) as pool:
        for _ in range(300):
            transport = SshTransport(parse_endpoint("ssh://node1"), ["true"])
            transport.read_exit()
            with pytest.raises(BrokenPipeError):
                transport.sendall(b"script")
            closing = [pool.submit(close_together, transport.close_write)]
            closing += [pool.submit(close_together, transport.close)]
            errors += filter(None, (future.exception() for future in closing))

    assert errors == []
