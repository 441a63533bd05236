"""The cluster's whole state at one version. It is immutable, so views need no copy."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from manager.state.core.table_state import NO_LOCK, Lock, TableState, create_table
from manager.state.core.tables import TABLES

FIRST_SCHEMA = 1


@dataclass(frozen=True, slots=True)
class StoreState:
    """All tables after a command.

    `version` is the log index of the last command with an effect. `sequence` counts these commands;
    a command is a no-op unless it carries the next sequence number. `schema` is the newest schema
    used so far, which all managers can read.
    """

    version: int
    sequence: int
    tables: Mapping[str, TableState[Any]]
    schema: int = FIRST_SCHEMA


def empty_state(lock: Lock = NO_LOCK) -> StoreState:
    """Return the state of a new cluster."""
    return StoreState(0, 0, {kind: create_table(table, (), lock) for kind, table in TABLES.items()})
