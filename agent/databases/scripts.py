"""Run a recipe's script in a task's container."""

from __future__ import annotations

from typing import Final

from engine.containers.core.health import NO_EXIT_CODE, Probe
from engine.containers.env import ContainersEnv
from engine.containers.exec_create import check_can_exec
from engine.containers.health import run_unlisted_probe
from skep.api.errors import SkepError
from skep.api.script_guard import build_guarded_command
from skep.process.times import MINUTE_NS

_TIMEOUT_NS: Final = MINUTE_NS


async def run_script(env: ContainersEnv, container_id: str, script: str) -> tuple[int, str]:
    """Return a script's exit code, and its output, in which no secret is masked.

    The code is NO_EXIT_CODE if the script cannot start, or does not end in time.
    """
    try:
        record = env.store.resolve(container_id)
        check_can_exec(record)
        probe = Probe(command=build_guarded_command(script), timeout_ns=_TIMEOUT_NS)
        return await run_unlisted_probe(env, record, probe)
    except (SkepError, OSError):
        return NO_EXIT_CODE, ""
