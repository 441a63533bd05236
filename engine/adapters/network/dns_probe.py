"""Query a container's resolver from inside its namespace, through the firewall rules there."""

from __future__ import annotations

import socket
from pathlib import Path

from engine.adapters.network.host_links import translate_errors
from engine.adapters.network.netns import enter_network
from engine.core.networks.dns import ADDRESS
from engine.core.networks.dns_message import is_answer_to, pack_status_query

_TIMEOUT_S = 2.0
_PORT = 53
_MESSAGE_ID = 4711


def probe_resolver(namespace: Path) -> list[str]:
    """Query over UDP and TCP; return the protocols that got no reply. Errors: Internal."""
    with translate_errors("enter a sandbox"):
        enter_network(namespace)
    query = pack_status_query(_MESSAGE_ID)
    senders = {"UDP": _query_udp, "TCP": _query_tcp}
    return [protocol for protocol, send in senders.items() if not is_answer_to(send(query), query)]


def _query_udp(query: bytes) -> bytes:
    """Send a query over UDP; return the reply, or b"" if there is none."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.settimeout(_TIMEOUT_S)
        try:
            client.connect((ADDRESS, _PORT))
            client.send(query)
            return client.recv(1 << 16)
        except OSError:
            return b""


def _query_tcp(query: bytes) -> bytes:
    """Send a query over TCP; return the reply, or b"" if there is none."""
    try:
        with socket.create_connection((ADDRESS, _PORT), _TIMEOUT_S) as client:
            client.sendall(len(query).to_bytes(2) + query)
            length = int.from_bytes(client.recv(2, socket.MSG_WAITALL))
            return client.recv(length, socket.MSG_WAITALL)
    except OSError:
        return b""
