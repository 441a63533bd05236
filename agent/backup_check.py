"""Verify a backup of the cluster in a child process, which keeps it out of this one's memory."""

from __future__ import annotations

from typing import Final, TypeVar

import msgspec

from agent.own_program import build_command
from skep.api.errors import InvalidArgument
from skep.process.commands import run_command

T = TypeVar("T")

_TIMEOUT_S: Final = 600.0


async def check_backup(path: str, key: str, result_type: type[T], *flags: str) -> T:
    """Decrypt and decode a backup; return the output of `manager.check_backup`.

    Errors:  InvalidArgument with the reason.
    """
    command = build_command("manager.check_backup", [*flags, path])
    result = await run_command(*command, stdin=key.encode(), timeout_s=_TIMEOUT_S)
    try:
        if result.returncode == 0:
            return msgspec.json.decode(result.stdout, type=result_type)
        error = msgspec.json.decode(result.stdout, type=dict[str, str])["error"]
    except msgspec.MsgspecError:
        error = f"cannot check the backup: {result.stderr.decode(errors='replace')[-500:]}"
    raise InvalidArgument(error)
