"""Query a container's resolver from inside its namespace, through the firewall rules there."""

from __future__ import annotations

import socket
from pathlib import Path

from engine.adapters.network.host_links import translate_errors
from engine.adapters.network.netns import enter_network
from engine.core.networks.dns import ADDRESS
from engine.core.networks.dns_message import is_answer_to, pack_status_question

_TIMEOUT_S = 2.0
_PORT = 53
_NUMBER = 4711


def unanswered(namespace: Path) -> list[str]:
    """Return the protocols, of UDP and TCP, without an answer in a namespace. Errors: Internal."""
    with translate_errors("enter a sandbox"):
        enter_network(namespace)
    question = pack_status_question(_NUMBER)
    ways = {"UDP": _over_udp, "TCP": _over_tcp}
    return [way for way, ask in ways.items() if not is_answer_to(ask(question), question)]


def _over_udp(question: bytes) -> bytes:
    """Return the reply, b"" for none."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.settimeout(_TIMEOUT_S)
        try:
            client.connect((ADDRESS, _PORT))
            client.send(question)
            return client.recv(1 << 16)
        except OSError:
            return b""


def _over_tcp(question: bytes) -> bytes:
    """Return the reply, b"" for none."""
    try:
        with socket.create_connection((ADDRESS, _PORT), _TIMEOUT_S) as client:
            client.sendall(len(question).to_bytes(2) + question)
            length = int.from_bytes(client.recv(2, socket.MSG_WAITALL))
            return client.recv(length, socket.MSG_WAITALL)
    except OSError:
        return b""
