"""Change a plugin's settings."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from engine.plugins.core.options import parse_assignments
from engine.plugins.enable import check_disabled
from engine.plugins.env import PluginsEnv
from skep.process.tasks import run_to_completion


async def configure(
    env: PluginsEnv,
    ref: str,
    assignments: Sequence[str] = (),
    *,
    variables: Sequence[str] | None = None,
) -> None:
    """Apply `docker plugin set` atomically. `variables` replaces a plugin service's variables.

    Errors:  NotFound, Conflict, InvalidArgument.
    """
    async with env.store.lock(ref) as record:
        check_disabled(record, "configure")
        changed = replace(
            record,
            values=record.values | parse_assignments(record.config, assignments),
            variables=record.variables if variables is None else tuple(variables),
        )
        await run_to_completion(env.store.put(changed))
