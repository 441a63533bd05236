"""A real engine in this process, which takes the steps of backups."""

from __future__ import annotations

import hashlib
import os
import subprocess
from contextlib import asynccontextmanager, suppress
from itertools import count
from pathlib import Path

import msgspec
from cryptography.hazmat.primitives.ciphers import Cipher
from cryptography.hazmat.primitives.ciphers.algorithms import AES
from cryptography.hazmat.primitives.ciphers.modes import CTR
from cryptography.hazmat.primitives.poly1305 import Poly1305
from msgspec.structs import replace

from agent.data.env import DataEnv, StepProgress
from agent.data.handlers import HANDLERS
from agent.data.restic.hooks import recover_hooks
from engine.containers.create import create as create_container
from engine.containers.remove import remove
from engine.containers.start import start
from engine.volumes.create import create as create_volume
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.backup_repository import parse_repository
from skep.api.types.containers import ContainerCreateRequest
from skep.api.types.data import volume_steps as steps
from tests.integration.node.builder.harness import running_builder
from tests.support.s3_server import PASSWORD


class BackupNode:
    """Takes steps on the volume `data` and one repository."""

    def __init__(self, env: DataEnv, folder: Path) -> None:
        self.env = env
        self.folder = folder
        self.access = steps.RepositoryAccess(Address=str(folder), Password=PASSWORD)
        self.volume = env.volumes.disk.mountpoint("data")
        self.progress = StepProgress()
        self._minutes = count()

    async def take(self, step_type, **fields):
        """Take a step on the repository, and return its result."""
        self.progress = StepProgress()
        step = step_type(Repository=self.access, **fields)
        return await HANDLERS[step_type](self.env, step, self.progress)

    async def create_repository(self, secret: str = "") -> None:
        """Create the repository that a secret describes, or the folder; expect its id from now."""
        if secret:
            self.access, _ = parse_repository(secret.encode())
        info = await self.take(steps.OpenRepository, MayCreate=True)
        self.access = replace(self.access, ID=info.ID)
        if not secret:
            self._replace_key()

    def _replace_key(self) -> None:
        """Give the folder a key that is quick to derive, which saves half a second in each run."""
        salt, nonce, costs = os.urandom(64), os.urandom(16), {"N": 16, "r": 8, "p": 1}
        key = hashlib.scrypt(PASSWORD.encode(), salt=salt, n=16, r=8, p=1, dklen=64)
        master_key = self.run_restic("cat", "masterkey", "--no-lock").encode()
        encrypted = Cipher(AES(key[:32]), CTR(nonce)).encryptor().update(master_key)
        mask = Cipher(AES(key[32:48]), CTR(nonce)).encryptor().update(bytes(16))
        data = nonce + encrypted + Poly1305.generate_tag(key[48:] + mask, encrypted)
        content = msgspec.json.encode({"kdf": "scrypt", **costs, "salt": salt, "data": data})
        (old,) = (self.folder / "keys").iterdir()
        old.rename(old.with_name(hashlib.sha256(content).hexdigest())).write_bytes(content)

    async def back_up(self, **fields) -> steps.Snapshot:
        """Back up the volume, a minute after its last backup."""
        time = f"2026-01-01T00:{next(self._minutes):02}:00.25Z"
        defaults = {"Volume": "data", "Owner": "shop", "Time": time}
        defaults |= {"ClusterID": "c1", "WriterID": "w1"}
        return await self.take(steps.BackUpVolume, OperationID="op", **(defaults | fields))

    async def fetch(self, snapshot: steps.Snapshot, **fields) -> tuple[Path, list[str]]:
        """Restore a snapshot; return the staging volume's path, and the warnings."""
        fields |= {"OperationID": "op", "Index": 0, "Owner": "shop", "Snapshot": snapshot}
        done = await self.take(steps.FetchSnapshot, **fields)
        return self.env.volumes.disk.mountpoint(steps.build_staging_name("op", 0)), done.Warnings

    async def list_complete(self) -> list[steps.Snapshot]:
        """Return the snapshots that the leader would get."""
        return await self.take(steps.ListSnapshots)

    async def start_container(self, bind: str = "data:/data", **fields) -> str:
        """Start a container with the volume at /data, and return its id."""
        host = {"Binds": [bind], "NetworkMode": "none"}
        config = {"Image": "busybox", "Cmd": ["sleep", "1000"], "HostConfig": host, **fields}
        request = msgspec.convert(config, ContainerCreateRequest)
        created = await create_container(self.env.containers, request, admission=UNRESTRICTED)
        await start(self.env.containers, created.Id)
        return created.Id

    def run_restic(self, *arguments) -> str:
        """Run plain restic on the folder."""
        variables = {"PATH": os.environ["PATH"], "RESTIC_PASSWORD": PASSWORD}
        command = ["restic", "--no-cache", "-r", self.folder, *arguments]
        return subprocess.check_output(command, env=variables, text=True)

    def list_files(self, kind: str) -> list[str]:
        """Return the ids of the folder's `locks` or `snapshots`."""
        return sorted(path.name for path in self.folder.glob(f"{kind}/*") if len(path.name) == 64)


def list_children(program: str) -> list[int]:
    """Return the pids of this process's children with a name."""
    with suppress(subprocess.CalledProcessError):
        command = ["pgrep", "-x", "-P", str(os.getpid()), program]
        return [int(pid) for pid in subprocess.check_output(command).split()]
    return []


@asynccontextmanager
async def run_node(folder: Path, **settings):
    """Yield a node with these settings of its engine."""
    async with running_builder(**settings) as harness:
        env = DataEnv(harness.engine.containers)
        await recover_hooks(env)
        await create_volume(env.volumes, "data")
        try:
            yield BackupNode(env, folder)
        finally:
            for record in env.containers.store.all():
                await remove(env.containers, record.id, force=True)
