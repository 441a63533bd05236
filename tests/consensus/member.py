"""A raft member that replicates registers: python -m tests.consensus.member.

It uses mutual TLS with its peers, and JSON lines with clients on a unix socket: one request at a
time on each connection, {"op": "write" | "swap" | "read" | "status" | ...}.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import random
import sys
import traceback
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, NoReturn

import msgspec
import uvloop

from manager.raft.bootstrap import bootstrap_cluster, force_new_cluster
from manager.raft.members import MemberAddress
from manager.raft.node import RaftNode
from manager.raft.rpc import RaftService
from manager.raft.settings import ConsensusSettings
from manager.raft.storage.interface import StoredLog
from manager.raft.storage.sqlite_storage import SqliteRaftStorage, create_log, has_log, open_log
from manager.raft.transport.grpc_transport import GrpcRaftTransport
from manager.server.membership_client import MembershipClient
from manager.server.membership_rpc import MembershipService
from skep.api.errors import SkepError
from skep.pki.channels import Credentials
from skep.pki.manager_channel import open_manager_channel
from skep.process.clock import SystemClock
from skep.transport.server import RpcServer
from tests.consensus.registers import Command, Registers
from tests.fakes.cipher import OneKeyCipher
from tests.fakes.members import FakeNodeLookup
from tests.rpc.servers import (
    build_server,
)

CLUSTER = "registers"
_RAFT_IDS = 1 << 63


def read_credentials(directory: Path) -> Credentials:
    """Read this member's credentials."""
    return Credentials(
        *((directory / name).read_bytes() for name in ("root.crt", "node.crt", "node.key"))
    )


async def join(client: MembershipClient, peer_address: str, raft_id: int, address: str) -> None:
    """Request membership from the leader, and retry until it succeeds."""
    while True:
        try:
            leader = next(member for member in await client.list(peer_address) if member.is_leader)
            await client.join(leader.address, raft_id, address)
        except (SkepError, StopIteration) as error:
            sys.stderr.write(f"not admitted yet: {error}\n")
            await asyncio.sleep(0.2)
        else:
            return


async def open_or_create_log(
    options: argparse.Namespace, local_member: MemberAddress
) -> tuple[SqliteRaftStorage, StoredLog, bool]:
    """Return the log, its content, and whether the member has yet to join."""
    path = options.directory / "raft.db"
    cipher = OneKeyCipher()
    is_new = (options.bootstrap or options.join) and not await has_log(path)
    if is_new:
        await create_log(path, cipher, random.randrange(1, _RAFT_IDS))
    log, stored = await open_log(path, cipher)
    if options.force:
        await force_new_cluster(log, stored, local_member)
    elif options.bootstrap and stored.is_empty:
        await bootstrap_cluster(log, stored, local_member)
    else:
        return log, stored, stored.is_empty
    await log.close()
    log, stored = await open_log(path, cipher)
    return log, stored, False


class ClientServer:
    """Serves client requests."""

    def __init__(self, consensus: RaftNode, registers: Registers) -> None:
        self._consensus = consensus
        self._registers = registers

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one connection's requests in order."""
        try:
            while line := await reader.readline():
                request = json.loads(line)
                try:
                    response = await self._handle(**request)
                except SkepError as error:
                    response = {"error": type(error).__name__, "message": error.message}
                writer.write(json.dumps(response).encode() + b"\n")
                await writer.drain()
        except ConnectionError:
            pass
        finally:
            writer.close()

    async def _handle(self, op: str, **fields: Any) -> dict[str, Any]:
        match op:
            case "write" | "swap":
                ballast = os.urandom(fields.pop("ballast", 0))
                index = await self._propose(Command(**fields, ballast=ballast))
                return {"done": self._registers.outcome(index), "index": index}
            case "read":
                await self._consensus.read_barrier()
                return {"value": self._registers.values.get(fields["key"], 0)}
            case "transfer":
                await self._consensus.membership.transfer_leadership()
            case "remove":
                await self._consensus.membership.remove(fields["raft_id"])
            case "snapshot":
                await self._consensus.take_snapshot()
            case "status":
                return self._status()
        return {}

    async def _propose(self, command: Command) -> int:
        return await self._consensus.propose(msgspec.msgpack.encode(command))

    def _status(self) -> dict[str, Any]:
        status = self._consensus.status()
        return {
            "raft_id": status.raft_id,
            "is_leader": self._consensus.is_leader,
            "leader": self._consensus.leader_address,
            "term": status.term,
            "applied": status.applied_index,
            "commit": status.commit_index,
            "first": status.raft.first_index,
            "last": status.last_index,
            "snapshot": status.snapshot_index,
            "removed": self._consensus.removed.is_set(),
            "is_voter": status.raft_id in status.raft.conf.voters,
            "members": [msgspec.to_builtins(member) for member in status.members],
        }


def build_peer_server(consensus: RaftNode, credentials: Credentials) -> RpcServer:
    """Return the server for the other members."""
    services = {
        "skep.v1.Raft": RaftService(consensus.inbound),
        "skep.v1.Membership": MembershipService(consensus.membership, lambda: 1),
    }
    return build_server(CLUSTER, credentials, FakeNodeLookup(), services)


async def main(options: argparse.Namespace) -> None:
    """Run until killed, or until consensus fails."""
    address = options.address
    local_member = MemberAddress(options.node, address)
    credentials = read_credentials(options.directory)
    connect = partial(open_manager_channel, credentials=credentials)
    log, stored, is_new = await open_or_create_log(options, local_member)
    registers = Registers()
    consensus = RaftNode(
        local_member=local_member,
        storage=log,
        stored=stored,
        transport=GrpcRaftTransport(stored.raft_id, address, connect),
        machine=registers,
        clock=SystemClock(),
        random_below=random.randrange,
        settings=msgspec.convert(json.loads(options.settings), ConsensusSettings),
    )
    async with asyncio.TaskGroup() as group:
        consensus_task = group.create_task(consensus.run())
        await consensus.wait_started()
        try:
            async with build_peer_server(consensus, credentials).serve(address):
                if is_new:
                    await join(MembershipClient(connect), options.join, stored.raft_id, address)
                clients = ClientServer(consensus, registers)
                options.clients.unlink(missing_ok=True)
                async with await asyncio.start_unix_server(clients.serve, options.clients):
                    await consensus_task
        finally:
            await log.close()


def parse_args(arguments: list[str]) -> argparse.Namespace:
    """Return the options."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--directory", type=Path, required=True)
    parser.add_argument("--node", required=True)
    parser.add_argument("--address", required=True)
    parser.add_argument("--clients", type=Path, required=True)
    parser.add_argument("--bootstrap", action="store_true")
    parser.add_argument("--join", default="")
    parser.add_argument("--force", action="store_true")
    parser.add_argument("--settings", default="{}")
    return parser.parse_args(arguments)


def exit_with_error(error: BaseException) -> NoReturn:
    """Print the error, unless the disk is full, and exit with 3."""
    with suppress(OSError):
        traceback.print_exception(error)
        sys.stderr.flush()
    os._exit(3)


if __name__ == "__main__":
    try:
        uvloop.run(main(parse_args(sys.argv[1:])))
    except (SkepError, AssertionError) as error:
        exit_with_error(error)
    except BaseExceptionGroup as errors:
        # Further errors during shutdown do not change the exit code.
        if errors.subgroup((SkepError, AssertionError)) is None:
            raise
        exit_with_error(errors)
