"""Choose how a standalone manager starts. The same rules apply after a crash or a loss of state.

A standalone manager runs without an agent or engine (`--peer`).

- If it has state, it restarts. If the file `force-new-cluster` exists, it becomes the only manager.
- Otherwise, if it has a join token, it joins the other managers.
- Otherwise, if it is the first peer, it creates the cluster.
- Otherwise it waits for a join token.
"""

from __future__ import annotations

import asyncio
import socket
from dataclasses import replace
from pathlib import Path

import structlog
from msgspec.structs import replace as replace_struct

from manager.standalone.certificate import request_certificate
from manager.startup.options import InitConfig, ManagerOptions, parse_init_config
from manager.state.directory import StateDirectory
from skep.api.errors import Conflict, InvalidArgument, SkepError
from skep.api.swarm_errors import DamagedState
from skep.api.types.nodes import NodeAvailability
from skep.process.backoff import Backoff
from skep.process.clock import Clock

log = structlog.get_logger(__name__)

_BACKOFF = Backoff(initial_s=0.2, max_s=5.0)
_FIXED_JITTER = 0.5


class NoManagerToJoin(Conflict):
    """A cluster exists, but its only manager has lost its state."""

    def __init__(self, token_file: Path) -> None:
        super().__init__(
            f"this manager has no state, and {token_file} holds the token of a cluster that has no "
            "other manager: restore a backup, or remove the token to create another cluster"
        )


async def choose_start_mode(
    options: ManagerOptions, state: StateDirectory, clock: Clock
) -> ManagerOptions:
    """Decide whether to restart, join or init; return the options adjusted accordingly.

    Unless the result is an init, the manager has a node certificate when this returns.

    Errors:  NoManagerToJoin; Conflict for a worker token; DamagedState.
    """
    await asyncio.to_thread(state.clear_unfinished)
    other_peers = tuple(peer for peer in options.peers if peer != options.advertise)
    if await asyncio.to_thread(state.certificates.exist):
        if await asyncio.to_thread(state.has_force_marker):
            return replace(options, force_new_cluster=True)
        return replace(options, join=other_peers)
    if await state.has_log():  # a new start would be marked as unfinished, and so delete the log
        raise DamagedState(f"{state.directory} holds a manager's log, but not its certificate")
    await asyncio.to_thread(state.remove_force_marker)  # meaningless without state
    attempts = 0
    while True:
        token = await asyncio.to_thread(read_token, options.join_token_file)
        if not token and options.peers[0] == options.advertise:
            await asyncio.to_thread(state.mark_unfinished)
            return replace(options, init=True)
        if not token:
            log.info("manager.awaits_token", file=str(options.join_token_file))
        elif not other_peers:
            raise NoManagerToJoin(options.join_token_file or Path())
        elif await _try_join(state, other_peers, token):
            return replace(options, join=other_peers)
        attempts += 1
        await clock.sleep(_BACKOFF.delay_s(attempts, _FIXED_JITTER))


async def load_init_config(options: ManagerOptions) -> InitConfig:
    """Return the init config; by default the node is drained and has this machine's host name.

    Errors:  InvalidArgument.
    """
    if options.init_config_file is None:
        config = InitConfig()
    else:
        try:
            raw = await asyncio.to_thread(options.init_config_file.read_bytes)
        except OSError as error:
            raise InvalidArgument(
                f"cannot read {options.init_config_file}: {error.strerror}"
            ) from error
        config = parse_init_config(raw)
    availability = config.Request.Availability or NodeAvailability.DRAIN.value
    hostname = config.Description.Hostname or socket.gethostname()
    return replace_struct(
        config,
        Request=replace_struct(config.Request, Availability=availability),
        Description=replace_struct(config.Description, Hostname=hostname),
    )


async def _try_join(state: StateDirectory, managers: tuple[str, ...], token: str) -> bool:
    """Request a certificate from each manager in turn; return whether one issued it."""
    for address in managers:
        try:
            await request_certificate(state, address, token)
        except Conflict:
            raise
        except SkepError as error:
            log.info("manager.not_admitted_yet", through=address, reason=error.message)
        else:
            return True
    return False


def read_token(path: Path | None) -> str:
    """Return the token in a file; "" if there is none."""
    if path is None:
        return ""
    try:
        return path.read_text(encoding="ascii", errors="replace").strip()
    except FileNotFoundError:
        return ""
    except OSError as error:
        raise InvalidArgument(f"cannot read {path}: {error.strerror}") from error
