"""Background tasks of a standalone manager, which an agent would otherwise perform."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable

import structlog

from manager.raft.leadership import ApiRequest, ApiResponse
from manager.standalone.bootstrap import read_token
from manager.standalone.certificate import CertificateRenewer
from manager.standalone.replacement import StaleNodeRemover
from manager.standalone.session import NodeSession
from manager.startup.options import ManagerOptions
from manager.state.directory import StateDirectory
from skep.process.clock import Clock
from skep.transport.channel import Channel

log = structlog.get_logger(__name__)


async def run_standalone_tasks(
    options: ManagerOptions,
    node_id: str,
    state: StateDirectory,
    open_channel: Callable[[str], Channel],
    call_api: Callable[[ApiRequest], Awaitable[ApiResponse]],
    clock: Clock,
) -> None:
    """Run the background tasks until cancelled.

    They renew the certificate, keep the dispatcher session open, and remove the node object that
    this manager left behind if it lost its state.

    call_api:  sends a request to this manager's API.
    """
    renewal_requested = asyncio.Event()
    managers = tuple(dict.fromkeys((options.advertise, *options.peers)))
    async with asyncio.TaskGroup() as group:
        group.create_task(
            CertificateRenewer(state, managers, open_channel, renewal_requested, clock).run()
        )
        group.create_task(
            NodeSession(options.advertise, open_channel, renewal_requested.set, clock).run()
        )
        remover = StaleNodeRemover(
            node_id, options.advertise, socket.gethostname(), call_api, clock
        )
        group.create_task(remover.run())


async def schedule_rejoin(options: ManagerOptions, state: StateDirectory) -> bool:
    """Make the next start clear the state; return False if there is no join token.

    The cluster never accepts the old state of a removed manager, so it joins as a new node.
    """
    if not await asyncio.to_thread(read_token, options.join_token_file):
        return False
    await asyncio.to_thread(state.mark_unfinished)
    log.warning("manager.removed", next_start="joins the cluster as a new node")
    return True
