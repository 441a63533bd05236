"""Schema versions of commands and snapshots, and migrations between them.

SCHEMA is the newest schema that this release supports. Managers write the cluster's current schema;
the leader raises it once every manager can read the next one (`upgrades/raise_schema.py`).
A new schema therefore only adds kinds of objects, and fields with defaults; `additions.py` lists
them. To change a field's type, add a new field, and fill it with a migration step here when an
older entry is read. tests/data/store keeps a snapshot of each schema.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, TypeAlias

import msgspec
from msgspec import Raw

from skep.api.formats import CLUSTER_SCHEMA

Fields: TypeAlias = dict[str, Any]
Step: TypeAlias = Callable[[str, Fields], Fields]
"""Takes an object's kind and decoded fields, and returns the fields in the next schema."""

SCHEMA: Final = CLUSTER_SCHEMA

BACKDATING_SCHEMA: Final = 5
"""The first schema in which a change may set the times in an object's `Meta`."""
COPIES_SCHEMA: Final = 3
"""The first schema in which commands and snapshots may delta-encode consecutive objects."""

STEPS: Final[Mapping[int, Step]] = {}
"""Migration steps, keyed by source schema."""


def needs_migration(schema: int, steps: Mapping[int, Step] = STEPS) -> bool:
    """Return whether any migration step applies to data written with this schema."""
    return any(number >= schema for number in steps)


def migrate_fields(
    schema: int,
    kind: str,
    own: Mapping[str, Raw],
    *,
    steps: Mapping[int, Step] = STEPS,
    target: int = SCHEMA,
) -> dict[str, Raw]:
    """Return an object's fields, converted to the target schema."""
    fields: Fields = {name: msgspec.msgpack.decode(raw) for name, raw in own.items()}
    for number in range(schema, target):
        step = steps.get(number)
        if step is not None:
            fields = step(kind, fields)
    return {name: Raw(msgspec.msgpack.encode(value)) for name, value in fields.items()}
