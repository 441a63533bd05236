"""Open the port for peers: on the swarm's listen address, inside WireGuard, or both."""

from __future__ import annotations

import errno
import socket
from contextlib import ExitStack
from typing import Final

import structlog

from engine.overlay.core.addressing import TunnelAddressing
from skep.api.types.networking.wireguard import WireGuardPhase, is_wireguard_address

log = structlog.get_logger(__name__)

_WILDCARDS: Final = ("", "0.0.0.0", "::")  # noqa: S104 - peers may use any address
_IP_FREEBIND: Final = 15


class PeerListeners:
    """The listening sockets, which share one port: the given one, or a free one if it is taken."""

    def __init__(self, host: str, port: int) -> None:
        self.port = port
        self._host = "" if host in _WILDCARDS else host
        self._sockets: dict[str, socket.socket] = {}
        self._is_port_chosen = False

    @property
    def sockets(self) -> list[socket.socket]:
        """The open sockets."""
        return list(self._sockets.values())

    def update(self, addressing: TunnelAddressing) -> str:
        """Open and close sockets for a WireGuard phase; return why one cannot be opened, or ""."""
        hosts, reason = self._list_hosts(addressing), ""
        # Close first, since a wildcard and a single address cannot share a port.
        for host in self._sockets.keys() - hosts:
            self._sockets.pop(host).close()
        for host in hosts - self._sockets.keys():
            try:
                self._sockets[host] = self._open(host)
            except OSError as error:
                reason = f"listen on {host or 'all addresses'}: {error.strerror}"
        return reason

    def close(self) -> None:
        """Close all sockets."""
        while self._sockets:
            self._sockets.popitem()[1].close()

    def _list_hosts(self, addressing: TunnelAddressing) -> set[str]:
        inside = {addressing.address} - {""}
        if addressing.phase is WireGuardPhase.ON:
            return inside
        return {self._host, *inside} if self._host else {self._host}

    def _open(self, host: str) -> socket.socket:
        try:
            listener = _listen(host, self.port)
        except OSError as error:
            # The leader already names the chosen port to other nodes.
            if error.errno != errno.EADDRINUSE or self._is_port_chosen:
                raise
            listener = _listen(host, 0)
            log.warning("peers.port_taken", port=self.port, used_port=listener.getsockname()[1])
        self.port, self._is_port_chosen = listener.getsockname()[1], True
        return listener


def _listen(host: str, port: int) -> socket.socket:
    if not is_wireguard_address(host):
        is_dual_stack = not host and socket.has_dualstack_ipv6()
        family = socket.AF_INET6 if is_dual_stack or ":" in host else socket.AF_INET
        return socket.create_server((host, port), family=family, dualstack_ipv6=is_dual_stack)
    with ExitStack() as undo:
        listener = undo.enter_context(socket.socket())
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        # The interface may not exist yet, or may be under repair.
        listener.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)
        listener.bind((host, port))
        listener.listen()
        undo.pop_all()
    return listener
