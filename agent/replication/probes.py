"""Run a probe in a member's container, or in its network namespace."""

from __future__ import annotations

import asyncio
from typing import Final

from agent.replication.core.answers import (
    MAX_RESPONSE_BYTES,
    NoAnswer,
    ProbeAnswer,
    build_request,
    is_complete,
    parse_exit,
    parse_response,
)
from engine.containers.core.container_state import Status
from engine.containers.core.health import Probe
from engine.containers.env import ContainersEnv
from engine.containers.health import run_unlisted_probe
from engine.containers.record import ContainerRecord
from skep.api.labels.table.replication import MemberProbe
from skep.process.times import SECOND_NS

_TIMEOUT_S: Final = 10


async def run_probe(env: ContainersEnv, container_id: str, probe: MemberProbe) -> ProbeAnswer:
    """Run a probe, with a time-out. Errors: SkepError."""
    record = env.store.resolve(container_id)
    if record.state.status is not Status.RUNNING:
        raise NoAnswer(f"the container is {record.state.status}")
    try:
        if probe.command:
            # A warning on stderr would spoil the number of a lag probe.
            command = ["/bin/sh", "-c", f"exec 2>/dev/null; {probe.command}"]
            check = Probe(command=command, timeout_ns=_TIMEOUT_S * SECOND_NS)
            return parse_exit(*await run_unlisted_probe(env, record, check))
        async with asyncio.timeout(_TIMEOUT_S):
            return parse_response(await _send_request(env, record, probe))
    except OSError as error:
        raise NoAnswer(error.strerror or "it has timed out") from error


async def _send_request(env: ContainersEnv, record: ContainerRecord, probe: MemberProbe) -> bytes:
    if not record.sandbox_key or record.host_config.NetworkMode == "host":
        raise NoAnswer("on the host's network, the request could reach any program: use a command")
    loop, response = asyncio.get_running_loop(), b""
    with await env.networks.links.connect_loopback(record.sandbox_key, probe.port) as connection:
        await loop.sock_sendall(connection, build_request(probe))
        while not is_complete(response) and (
            data := await loop.sock_recv(connection, MAX_RESPONSE_BYTES)
        ):
            response += data
    return response
