"""Collect the changes that other programs make to the nftables ruleset.

Source:  linux/netfilter/nfnetlink.h, nf_tables.h: every message begins with its table's name.
"""

from __future__ import annotations

import asyncio
import secrets
import threading
from collections.abc import Callable, Container
from typing import NamedTuple

from engine.networks.adapters.netlink_attributes import parse_attributes
from engine.networks.adapters.netlink_watch import OVERFLOW, NetlinkWatch, Notification
from engine.networks.core.nft_batch import INET, delete_table_script
from engine.networks.core.table_journal import TableName

_NETLINK_NETFILTER, _NFNLGRP_NFTABLES = 12, 7
_NEW_GENERATION = 15  # ends each transaction, and names no table
_DELETED_TABLE, _NEW_CHAIN, _DELETED_CHAIN, _NEW_RULE, _DELETED_RULE = 2, 3, 5, 6, 8
_RULE_EVENTS = frozenset({_DELETED_TABLE, _NEW_CHAIN, _DELETED_CHAIN, _NEW_RULE, _DELETED_RULE})
_FAMILIES = {1: INET, 2: "ip", 3: "arp", 5: "netdev", 7: "bridge", 10: "ip6"}
_NFGENMSG_BYTES = 4


class RulesetListener(NamedTuple):
    """The functions to call, on the event loop, after changes by other programs."""

    on_own_table: Callable[[], None]
    on_foreign_rules: Callable[[], None]


class RulesetWatch:
    """Records which of `own_tables` other programs have changed. Thread-safe."""

    def __init__(self, own_tables: Container[TableName], listener: RulesetListener) -> None:
        """Subscribe; call this on the event loop. Errors: OSError."""
        self._own_tables = own_tables
        self._listener = listener
        self._loop = asyncio.get_running_loop()
        self._watch = NetlinkWatch(_NETLINK_NETFILTER, [_NFNLGRP_NFTABLES])
        self._lock = threading.Lock()
        self._changed: set[TableName] = set()
        self._has_overflowed = False

    def ignore_writer(self, run: Callable[[str], object]) -> None:
        """Ignore transactions made through `run`. Call this before `start`. Errors: OSError.

        libnftables does not expose its socket, so a no-op transaction is used to find its port id.
        """
        marker = TableName(INET, f"skep-marker-{secrets.token_hex(4)}")
        run(delete_table_script(marker.name))
        while notifications := self._watch.read():
            for notification in notifications:
                if _parse_table(notification) == marker:
                    self._watch.ignore(notification.sender)
                    return
        raise OSError("the kernel sent no notification")

    def start(self) -> None:
        """Start calling the listener; call this on the event loop."""
        self._watch.start(self._read)

    def take_changes(self) -> tuple[set[TableName], bool]:
        """Return the tables that changed since the last call, and whether events were lost."""
        self._read()
        with self._lock:
            changes = self._changed, self._has_overflowed
            self._changed, self._has_overflowed = set(), False
        return changes

    def close(self) -> None:
        """End the subscription; call this on the event loop."""
        self._watch.close()

    def _read(self) -> None:
        callbacks: set[Callable[[], None]] = set()
        with self._lock:
            for notification in self._watch.read():
                if notification is OVERFLOW:
                    self._has_overflowed = True
                    callbacks.update(self._listener)
                elif (table := _parse_table(notification)) is None:
                    continue
                elif table in self._own_tables:
                    self._changed.add(table)
                    callbacks.add(self._listener.on_own_table)
                elif notification.kind & 0xFF in _RULE_EVENTS:
                    callbacks.add(self._listener.on_foreign_rules)
        for callback in callbacks:
            self._loop.call_soon_threadsafe(callback)


def _parse_table(notification: Notification) -> TableName | None:
    kind, _, payload = notification
    if kind & 0xFF == _NEW_GENERATION or not payload:
        return None
    _, name = next(parse_attributes(payload[_NFGENMSG_BYTES:]), (0, b""))
    return TableName(_FAMILIES.get(payload[0], ""), name.rstrip(b"\0").decode(errors="replace"))
