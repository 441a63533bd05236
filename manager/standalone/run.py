"""Background tasks of a standalone manager, which an agent would otherwise perform."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable

from manager.raft.leadership import ApiRequest, ApiResponse
from manager.standalone.certificate import CertificateRenewer
from manager.standalone.replacement import StaleNodeRemover
from manager.standalone.session import NodeSession
from manager.startup.options import ManagerOptions
from manager.state.directory import StateDirectory
from skep.process.clock import Clock
from skep.transport.channel import Channel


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
