"""Watch for changes that other programs make to the nftables ruleset.

Source:  linux/netfilter/nfnetlink.h, nf_tables.h: every message begins with its table's name.
"""

from __future__ import annotations

import os
import select
import socket
import struct
import threading
from collections.abc import Callable, Iterator

_NETLINK_NETFILTER = 12
_NFNLGRP_NFTABLES = 7
_SUBSYSTEM_NFTABLES = 10
_DELETED_TABLE, _NEW_CHAIN, _DELETED_CHAIN, _NEW_RULE, _DELETED_RULE = 2, 3, 5, 6, 8
_RULE_EVENTS = frozenset({_NEW_CHAIN, _DELETED_CHAIN, _NEW_RULE, _DELETED_RULE})
_HEADER = struct.Struct("=IHHII")
_ATTRIBUTE = struct.Struct("=HH")
_FIRST_ATTRIBUTE_OFFSET = _HEADER.size + 4  # after struct nlmsghdr and struct nfgenmsg
_BUFFER_BYTES = 1 << 18
# Programs often change many rules one at a time, so events are debounced.
_DEBOUNCE_MS = 300
_MAX_DEBOUNCE_POLLS = 20


class RulesetWatch:
    """Calls `on_change`, in its own thread, after other programs have changed chains or rules.

    It watches the network namespace of the creating thread.
    """

    def __init__(self, own_table: str, on_change: Callable[[], None]) -> None:
        self._own_table = own_table
        self._on_change = on_change
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_NETFILTER)
        self._socket.bind((0, 1 << (_NFNLGRP_NFTABLES - 1)))
        self._stop_read, self._stop_write = os.pipe2(os.O_CLOEXEC)
        self._thread = threading.Thread(target=self._watch, name="ruleset", daemon=True)
        self._thread.start()

    def close(self) -> None:
        """Stop the thread."""
        os.close(self._stop_write)
        self._thread.join()
        self._socket.close()
        os.close(self._stop_read)

    def _watch(self) -> None:
        poller = select.poll()
        poller.register(self._socket, select.POLLIN)
        poller.register(self._stop_read, select.POLLIN)
        debounce_polls = 0
        while True:
            ready = dict(poller.poll(_DEBOUNCE_MS if debounce_polls else None))
            if self._stop_read in ready:
                return
            if ready and (self._has_relevant_event() or debounce_polls):
                debounce_polls += 1
            if debounce_polls > _MAX_DEBOUNCE_POLLS or (debounce_polls and not ready):
                debounce_polls = 0
                self._on_change()

    def _has_relevant_event(self) -> bool:
        try:
            packet = self._socket.recv(_BUFFER_BYTES)
        except OSError:
            return True  # ENOBUFS: the kernel has dropped messages
        return any(self._is_relevant(kind, table) for kind, table in parse_messages(packet))

    def _is_relevant(self, kind: int, table: str) -> bool:
        return kind == _DELETED_TABLE if table == self._own_table else kind in _RULE_EVENTS


def parse_messages(packet: bytes) -> Iterator[tuple[int, str]]:
    """Yield the message type and table name of each nftables event."""
    offset = 0
    while offset + _HEADER.size <= len(packet):
        length, kind, *_ = _HEADER.unpack_from(packet, offset)
        if length < _HEADER.size:
            return
        if kind >> 8 == _SUBSYSTEM_NFTABLES:
            yield kind & 0xFF, _parse_table_name(packet[offset : offset + length])
        offset += length + 3 & ~3  # NLMSG_ALIGN


def _parse_table_name(message: bytes) -> str:
    """Return the first attribute: the table's name, except in the last message of a batch."""
    if len(message) < _FIRST_ATTRIBUTE_OFFSET + _ATTRIBUTE.size:
        return ""
    length, _ = _ATTRIBUTE.unpack_from(message, _FIRST_ATTRIBUTE_OFFSET)
    content = message[_FIRST_ATTRIBUTE_OFFSET + _ATTRIBUTE.size : _FIRST_ATTRIBUTE_OFFSET + length]
    return content.rstrip(b"\0").decode(errors="replace")
