"""A node's kept logs in a temporary directory, with containers that have real log files."""

import gzip
import hashlib
from pathlib import Path

from msgspec.structs import replace

from agent.kept_logs.keeper import TaskLogKeeper
from agent.kept_logs.operations import KeptLogsEnv, read_logs
from engine.containers.core.container_state import LifecycleState, Status
from engine.containers.record import ContainerRecord
from engine.core.timestamps import format_utc
from engine.settings import KeptLogSettings, LiveSettings, Settings
from manager.logs.core.lines import MergedLogParser
from skep.api.types.containers import ContainerConfig, HostConfig, LogConfig
from skep.api.types.monitoring.kept_logs import KeptLogSelector
from skep.api.types.monitoring.logs import LogOptions
from skep.process.times import SECOND_NS
from tests.fakes.clock import FakeClock

EVERYTHING = KeptLogSelector(is_unrestricted=True)
START_NS = 1_600_000_000 * SECOND_NS


def at(second):
    return START_NS + second * SECOND_NS


def encode(*lines, flag="F"):
    """Return the records of (second, text) pairs."""
    return "".join(
        f"{format_utc(at(s))}+00:00 stdout {flag} {text}\n" for s, text in lines
    ).encode()


class World:
    """A keeper, and the containers that the engine would list."""

    def __init__(self, root: Path, **settings):
        self.root = root
        self.clock = FakeClock()
        self.settings = LiveSettings(
            Settings(data_root=root, kept_logs=KeptLogSettings(**settings))
        )
        self.containers = {}
        self.restart()

    def restart(self):
        self.keeper = TaskLogKeeper(self.settings, self.clock)
        self.env = KeptLogsEnv(self.keeper, lambda: list(self.containers.values()))

    def add(self, task_id, *files, service="web", created=0, finished=1000, **fields):
        """Add a container whose log has these files, oldest first; all but two are compressed."""
        container_id = hashlib.sha256(task_id.encode()).hexdigest()
        path = self.root / "containers" / container_id / f"{container_id}.log"
        path.parent.mkdir(parents=True)
        for number, data in enumerate(reversed(files)):
            suffix = f".{number}.gz" if number > 1 else f".{number}" if number else ""
            Path(f"{path}{suffix}").write_bytes(gzip.compress(data) if number > 1 else data)
        name = f"{service}.1.{task_id}"
        labels = {"task": "", "task.name": name, "service.id": "s1", "node.id": "n1"}
        record = ContainerRecord(
            id=container_id,
            name=name,
            created_ns=at(created),
            image_id="",
            image_ref="",
            chain_ids=[],
            config=ContainerConfig(Labels={f"com.docker.swarm.{k}": v for k, v in labels.items()}),
            host_config=HostConfig(LogConfig=LogConfig("json-file")),
            path="",
            args=[],
            state=LifecycleState(status=Status.RUNNING)
            if finished is None
            else LifecycleState(status=Status.EXITED, finished_ns=at(finished)),
            log_path=str(path),
        )
        record = self.containers[task_id] = replace(record, **fields)
        return record

    async def keep(self, task_id, *files, **fields):
        self.add(task_id, *files, **fields)
        await self.keeper.keep(self.containers.pop(task_id))

    async def read(self, selector=EVERYTHING, **options):
        chunks = read_logs(self.env, selector, LogOptions(**options))
        data = b"".join([chunk.data async for chunk in chunks])
        return [line.decode().split(" ", 2)[2][:-1] for _, line in MergedLogParser().feed(data)]

    def list_files(self):
        return sorted(file.name[64:] for file in self.root.glob("kept-logs/*"))
