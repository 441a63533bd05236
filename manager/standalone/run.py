"""All that an agent would do for a running manager, in one task."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable

import grpc.aio

from manager.ports.leadership import ApiRequest, ApiResponse
from manager.standalone.certificate import CertificateRenewer
from manager.standalone.replacement import PredecessorRemover
from manager.standalone.session import NodeSession
from manager.startup.options import ManagerOptions
from manager.startup.state_directory import StateDirectory
from process.clock import Clock


async def run_standalone_tasks(
    options: ManagerOptions,
    node_id: str,
    state: StateDirectory,
    open_to: Callable[[str], grpc.aio.Channel],
    ask: Callable[[ApiRequest], Awaitable[ApiResponse]],
    clock: Clock,
) -> None:
    """Renew the certificate, hold the node's session, retire a lost predecessor; until cancelled.

    ask:  sends a request to this manager's API.
    """
    wanted = asyncio.Event()
    managers = tuple(dict.fromkeys((options.advertise, *options.peers)))
    async with asyncio.TaskGroup() as group:
        group.create_task(CertificateRenewer(state, managers, open_to, wanted, clock).run())
        group.create_task(NodeSession(options.advertise, open_to, wanted.set, clock).run())
        replacement = PredecessorRemover(
            node_id, options.advertise, socket.gethostname(), ask, clock
        )
        group.create_task(replacement.run())
