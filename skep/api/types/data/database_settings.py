"""A node's report on the settings of a declared database's server. Not in Docker's API."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct


class SettingsState(StrEnum):
    """How far a check has come. PENDING: the server starts, or is about to apply the settings."""

    PENDING = "pending"
    CHECKED = "checked"
    UNKNOWN = "unknown"


class SettingsReport(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The declared settings that are not in effect. Values are left out, as they may be private."""

    State: SettingsState
    Names: tuple[str, ...] = ()
