"""UDP forwarding in the userland proxy."""

from __future__ import annotations

import errno
import socket
from contextlib import closing
from selectors import DefaultSelector

import pytest

from engine.adapters.forwarding.datagrams import DatagramPort
from engine.adapters.forwarding.fd_budget import FdBudget


def test_client_without_a_socket_releases_its_descriptor(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail_to_create_socket(*_: int) -> socket.socket:
        raise OSError(errno.ENFILE, "too many open files")

    budget = FdBudget(66)  # one descriptor
    with (
        DefaultSelector() as selector,
        socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as listener,
        socket.socket(type=socket.SOCK_DGRAM) as container,
        socket.socket(type=socket.SOCK_DGRAM) as client,
    ):
        listener.bind(("127.0.0.1", 0))
        container.bind(("127.0.0.1", 0))
        with closing(DatagramPort(selector, budget, listener, container.getsockname())):
            client.sendto(b"dropped", listener.getsockname())
            [(key, events)] = selector.select(timeout=10)
            with monkeypatch.context() as patch:
                patch.setattr(socket, "socket", fail_to_create_socket)
                key.data(events)

    assert budget.acquire(1)
