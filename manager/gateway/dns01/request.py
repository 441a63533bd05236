"""The requests that the leader makes of a DNS zone.

After an upgrade, a running manager starts the newer worker, so fields may only be added.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from enum import StrEnum
from typing import TypeAlias

from msgspec import Struct

from manager.gateway.core.dns_zones import DnsZone


class TxtAction(StrEnum):
    """Changes are idempotent. A check passes only if every name server agrees."""

    ADD = "add"
    REMOVE = "remove"
    CHECK_PRESENT = "check-present"
    CHECK_ABSENT = "check-absent"


class TxtRequest(Struct, frozen=True):
    """An action on some values of a TXT record, which leaves its other values alone."""

    action: TxtAction
    zone: DnsZone
    name: str
    values: tuple[str, ...]


class TxtError(Exception):
    """A request failed. The message has no credentials."""


SendTxtRequest: TypeAlias = Callable[[TxtRequest], Awaitable[None]]
"""Runs a request within a time-out. Errors: TxtError."""
