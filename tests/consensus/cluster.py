"""A cluster of raft members that run as processes, and their clients."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

from skep.pki.certificates import CertificateRole, Identity
from skep.pki.channels import Credentials
from tests.consensus.member import CLUSTER
from tests.integration.cluster.lan import Lan
from tests.support.authority import Authority
from tests.support.ports import free_port
from tests.support.waiting import until

_TIMEOUT_S = 30.0


class RequestFailed(Exception):
    """A member returned an error; the first argument is the name of its class."""


class MemberClient:
    """A connection to one member, with one request at a time."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._streams: tuple[asyncio.StreamReader, asyncio.StreamWriter] | None = None

    async def request(self, op: str, **fields: Any) -> dict[str, Any]:
        """Return the response. Errors: RequestFailed; OSError if the connection is lost."""
        if self._streams is None:
            self._streams = await asyncio.open_unix_connection(self._path)
        reader, writer = self._streams
        writer.write(json.dumps({"op": op, **fields}).encode() + b"\n")
        await writer.drain()
        line = await reader.readline()
        if not line.endswith(b"\n"):
            self.close()
            raise ConnectionResetError("the member is gone")
        response: dict[str, Any] = json.loads(line)
        if "error" in response:
            raise RequestFailed(response["error"], response["message"])
        return response

    def close(self) -> None:
        """Close the connection."""
        if self._streams is not None:
            self._streams[1].close()
            self._streams = None


class MemberProcess:
    """A member's directory, addresses and process."""

    def __init__(
        self,
        directory: Path,
        socket_path: Path,
        address: str,
        *,
        namespace: str,
        settings: dict[str, Any],
    ) -> None:
        """`namespace` is the network namespace to run in, or ""."""
        self.directory = directory
        self.name = directory.name
        self.socket = socket_path
        self.address = address
        self._netns_prefix = ("ip", "netns", "exec", namespace) if namespace else ()
        self._settings = settings
        self.process: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int:
        """The process ID."""
        assert self.process is not None
        return self.process.pid

    def start(self, *options: str) -> None:
        """Start the process without waiting until it is ready."""
        command = [*self._netns_prefix, sys.executable, "-m", "tests.consensus.member"]
        command += [
            "--directory",
            str(self.directory),
            "--node",
            self.name,
            "--address",
            self.address,
        ]
        command += ["--clients", str(self.socket), "--settings", json.dumps(self._settings)]
        with (self.directory / "log").open("ab") as log:
            self.process = subprocess.Popen([*command, *options], stdout=log, stderr=log)

    def signal(self, number: signal.Signals) -> None:
        """Send a signal."""
        os.kill(self.pid, number)

    def kill(self) -> None:
        """Kill the process, if it still runs, and reap it."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()

    async def request(self, op: str, **fields: Any) -> dict[str, Any]:
        """Send a request over a new connection."""
        client = MemberClient(self.socket)
        try:
            return await client.request(op, **fields)
        finally:
            client.close()

    async def status(self) -> dict[str, Any] | None:
        """Return the member's status, or None if it does not respond."""
        try:
            async with asyncio.timeout(1):
                return await self.request("status")
        except (OSError, TimeoutError):
            return None

    def read_log(self) -> str:
        """Return the process's output."""
        return (self.directory / "log").read_text()


class ProcessCluster:
    """The members of one raft cluster; with a `lan`, each runs on its own host."""

    def __init__(self, directory: Path, lan: Lan | None = None, **settings: Any) -> None:
        self._directory = directory
        self._sockets = Path(tempfile.mkdtemp(prefix="skep-members-"))  # their paths must be short
        self.authority = Authority()
        self._lan = lan
        self._settings = settings
        self.nodes: list[MemberProcess] = []

    def add(self, directory: Path | None = None) -> MemberProcess:
        """Create a member's directory and certificate, without starting it."""
        number = len(self.nodes)
        directory = directory or self._directory / f"node{number}"
        directory.mkdir(exist_ok=True)
        credentials = self.credentials(Identity(directory.name, CertificateRole.MANAGER, CLUSTER))
        for file, content in zip(
            ("root.crt", "node.crt", "node.key"),
            (credentials.roots, credentials.chain, credentials.key),
            strict=True,
        ):
            (directory / file).write_bytes(content)
        node = MemberProcess(
            directory,
            self._sockets / directory.name,
            f"{self._lan.address(number)}:2377" if self._lan else f"127.0.0.1:{free_port()}",
            namespace=self._lan.namespace(number) if self._lan else "",
            settings=self._settings,
        )
        self.nodes.append(node)
        return node

    def credentials(self, identity: Identity, authority: Authority | None = None) -> Credentials:
        """Return credentials that trust this cluster, issued by its CA or by `authority`."""
        issued = (authority or self.authority).issue(identity)
        return issued.credentials(self.authority.certificate)

    async def bootstrap(self, count: int) -> None:
        """Start a cluster of `count` voters."""
        first = self.add()
        first.start("--bootstrap")
        await until(lambda: is_leader(first), "the first member to lead")
        for _ in range(1, count):
            node = self.add()
            node.start("--join", first.address)
        await self.wait_until_formed()

    async def wait_until_formed(self) -> None:
        """Wait until every member is a voter, and knows the leader and all other voters."""
        await until(self._is_formed, "all to be voters")

    async def leader(self, *among: MemberProcess) -> MemberProcess:
        """Wait for a leader, and return it."""
        leaders: list[MemberProcess] = []

        async def has_leader() -> bool:
            for node in among or self.nodes:
                if await is_leader(node):
                    leaders.append(node)
                    return True
            return False

        await until(has_leader, "a leader")
        return leaders[-1]

    async def followers(self) -> list[MemberProcess]:
        """Return all members except the leader."""
        leader = await self.leader()
        return [node for node in self.nodes if node is not leader]

    def stop(self) -> None:
        """Kill all members."""
        for node in self.nodes:
            node.kill()
        shutil.rmtree(self._sockets)

    async def _is_formed(self) -> bool:
        for node in self.nodes:
            status = await node.status()
            if status is None or not status["is_voter"] or not status["leader"]:
                return False
            if len([m for m in status["members"] if not m["is_learner"]]) != len(self.nodes):
                return False
        return True


@asynccontextmanager
async def running_cluster(
    directory: Path, count: int, lan: Lan | None = None, **settings: Any
) -> AsyncIterator[ProcessCluster]:
    """Yield a cluster of `count` voters."""
    cluster = ProcessCluster(directory, lan, **settings)
    try:
        await cluster.bootstrap(count)
        yield cluster
    except BaseException:
        for node in cluster.nodes:
            print(f"--- {node.name}", node.read_log()[-3000:], sep="\n")  # noqa: T201 - shown on failure
        raise
    finally:
        cluster.stop()


async def is_leader(node: MemberProcess) -> bool:
    """Return whether a member is the leader."""
    status = await node.status()
    return status is not None and bool(status["is_leader"])


async def write(
    nodes: Sequence[MemberProcess], key: str, value: int, timeout_s: float = _TIMEOUT_S
) -> None:
    """Write through the leader, trying until the write is acknowledged."""
    start_s = time.monotonic()
    while time.monotonic() < start_s + timeout_s:
        for node in nodes:
            try:
                async with asyncio.timeout(timeout_s):
                    await node.request("write", key=key, value=value)
            except (OSError, RequestFailed):
                continue
            return
        await asyncio.sleep(0.005)
    raise AssertionError(f"no write was acknowledged within {timeout_s} s")
