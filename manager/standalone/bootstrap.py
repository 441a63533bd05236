"""The beginning of a manager without an agent, the same after a crash or the loss of its state.

- State is there: go on; as the only manager, where the file `force-new-cluster` is beside it.
- A join token is there: join the other managers by it.
- Neither, and named first by all: begin the cluster.
- Neither: wait for the token.
"""

from __future__ import annotations

import asyncio
import socket
from dataclasses import replace
from pathlib import Path

import structlog
from msgspec.structs import replace as with_fields

from api.errors import Conflict, InvalidArgument, SkepError
from api.types.nodes import NodeAvailability
from manager.standalone.certificate import request_certificate
from manager.startup.options import InitConfig, ManagerOptions, parse_init_config
from manager.startup.state_directory import StateDirectory
from process.backoff import Backoff
from process.clock import Clock

log = structlog.get_logger(__name__)

_BACKOFF = Backoff(first_s=0.2, longest_s=5.0)


class NoManagerToJoin(Conflict):
    """A cluster was begun, and its only manager has lost its state."""

    def __init__(self, token_file: Path) -> None:
        super().__init__(
            f"this manager has no state, and {token_file} holds the token of a cluster that has no "
            "other manager: restore a backup, or remove the token to begin another cluster"
        )


async def choose_start_mode(
    options: ManagerOptions, state: StateDirectory, clock: Clock
) -> ManagerOptions:
    """Return how this manager begins: the options of a restart, a join or an init.

    It has a certificate of its cluster then, except for an init.
    Errors:  NoManagerToJoin; Conflict for a worker's token.
    """
    await asyncio.to_thread(state.clear_unfinished)
    others = tuple(peer for peer in options.peers if peer != options.advertise)
    if await asyncio.to_thread(state.certificates.exist):
        if await asyncio.to_thread(state.has_force_marker):
            return replace(options, force_new_cluster=True)
        return replace(options, join=others)
    await asyncio.to_thread(state.remove_force_marker)  # lost state has nothing to go on from
    rounds = 0
    while True:
        token = await asyncio.to_thread(read_token, options.join_token_file)
        if not token and options.peers[0] == options.advertise:
            await asyncio.to_thread(state.mark_unfinished)
            return replace(options, init=True)
        if not token:
            log.info("manager.awaits_token", file=str(options.join_token_file))
        elif not others:
            raise NoManagerToJoin(options.join_token_file or Path())
        elif await _has_joined(state, others, token):
            return replace(options, join=others)
        rounds += 1
        await clock.sleep(_BACKOFF.wait_s(rounds, 0.5))


async def load_init_config(options: ManagerOptions) -> InitConfig:
    """Return the orders of a first manager: drained, and named as its machine, unless they say.

    Errors:  InvalidArgument.
    """
    if options.orders is None:
        orders = InitConfig()
    else:
        try:
            raw = await asyncio.to_thread(options.orders.read_bytes)
        except OSError as error:
            raise InvalidArgument(f"cannot read {options.orders}: {error.strerror}") from error
        orders = parse_init_config(raw)
    availability = orders.Request.Availability or NodeAvailability.DRAIN.value
    hostname = orders.Description.Hostname or socket.gethostname()
    return with_fields(
        orders,
        Request=with_fields(orders.Request, Availability=availability),
        Description=with_fields(orders.Description, Hostname=hostname),
    )


async def _has_joined(state: StateDirectory, managers: tuple[str, ...], token: str) -> bool:
    """Return whether one of the managers gave this one its certificate."""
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
    """Return the token that a file holds, "" where there is none."""
    if path is None:
        return ""
    try:
        return path.read_text(encoding="ascii", errors="replace").strip()
    except FileNotFoundError:
        return ""
    except OSError as error:
        raise InvalidArgument(f"cannot read {path}: {error.strerror}") from error
