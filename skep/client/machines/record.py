"""Keep the record of what was added to a machine, on that machine, so that it can be undone."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from skep.api.errors import Conflict
from skep.client.machines.core.record import EMPTY_RECORD, RECORD_VERSION, Record
from skep.client.machines.machine import Machine

# The record outlives a purge of the package and the deletion of /var/lib/skep.
RECORD_DIR: Final = "/var/lib/skep-setup"
RECORD_FILE: Final = f"{RECORD_DIR}/record.json"


def read_record(machine: Machine) -> Record:
    """Return a machine's record, which is empty if it has none. Errors: Conflict if unreadable."""
    content = machine.read_file(RECORD_FILE)
    try:
        record = EMPTY_RECORD if content is None else msgspec.json.decode(content, type=Record)
    except (msgspec.DecodeError, UnicodeError) as error:
        raise Conflict(
            f"{RECORD_FILE} on {machine.destination} is damaged: {error}. It lists what Skep added "
            "to the machine; correct it, or delete it"
        ) from error
    if record.version > RECORD_VERSION:
        raise Conflict(f"a later release of Skep has set up {machine.destination}: upgrade `skep`")
    return record


def update_record(machine: Machine, change: Callable[[Record], Record]) -> Record:
    """Apply a change to a machine's record, and return the result."""
    record = read_record(machine)
    if (changed := change(record)) != record:
        machine.write_file(RECORD_FILE, msgspec.json.format(msgspec.json.encode(changed)) + b"\n")
    return changed


def delete_record(machine: Machine) -> None:
    """Delete the record, after all that it lists has been undone."""
    machine.run('rm -f "$1"; rmdir "$2" 2>/dev/null || true', RECORD_FILE, RECORD_DIR)
