"""Start an agent's replica of the access policy, and build its updates."""

from __future__ import annotations

import msgspec

from agent.access.replica import AccessReplica
from skep.api.access.documents import AccessUpdate


def update(values, *, is_complete=False):
    documents = {k: b"" if v is None else msgspec.json.encode(v) for k, v in values.items()}
    return AccessUpdate(1, is_complete, documents)


async def start(records):
    replica = AccessReplica()
    await replica.load(records)
    return replica
