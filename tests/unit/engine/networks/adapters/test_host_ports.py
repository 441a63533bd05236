"""Reservations of ports leave the daemon some file descriptors."""

from __future__ import annotations

import resource

import pytest

from engine.networks.adapters.host_ports import BoundPorts, TooManyPorts


async def test_port_is_refused_near_the_limit_of_open_files(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda _: (3, 3))

    with pytest.raises(TooManyPorts, match="limit of 3 open files"):
        BoundPorts().reserve("udp", "127.0.0.1", 0)
