"""Dump commands and hooks, and the backups that they spoil or that are interrupted."""

import asyncio
import os
import shutil
import signal

import msgspec
import pytest

from agent.data.commands import CommandFailed, ShellCommand, run_in_container
from agent.data.dumps import stage_dump
from agent.data.env import DataEnv, StepProgress
from agent.data.restic import hooks
from agent.data.restic.backup import back_up_volumes
from agent.data.restic.core.failures import RepositoryLocked
from engine.containers.create import create as create_container
from engine.containers.start import start
from engine.volumes.create import create as create_volume
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Unavailable
from skep.api.types.containers import ContainerCreateRequest
from skep.api.types.data import volume_steps as steps
from skep.process.tasks import cancel
from tests.integration.cluster.lan import run
from tests.integration.node.restic.harness import list_children
from tests.support.s3_server import PASSWORD
from tests.support.waiting import until

both_versions = pytest.mark.usefixtures("restic_version")

HOOKS = {"Before": "echo before >>/data/log", "After": "echo after >>/data/log"}
ENDLESS_DUMP = "head -c 4000000 /dev/urandom; exec sleep 999"


@pytest.fixture
async def container(node):
    await node.create_repository()
    return await node.start_container()


async def start_endless_backup(node, container):
    task = asyncio.create_task(node.back_up(ContainerID=container, Dump=ENDLESS_DUMP, **HOOKS))
    await asyncio.sleep(0)
    await until(lambda: node.progress.done_bytes == 4_000_000, "the dump's output")
    return task


def list_commands(node, container):
    pid = node.env.containers.store.get(container).state.pid
    namespace, commands = os.readlink(f"/proc/{pid}/ns/pid"), []
    for other in filter(str.isdigit, os.listdir("/proc")):
        try:
            if os.readlink(f"/proc/{other}/ns/pid") == namespace:
                with open(f"/proc/{other}/cmdline") as file:
                    commands += filter(None, [file.read().replace("\0", " ").strip()])
        except OSError:
            continue
    return commands


@both_versions
async def test_dump_comes_back_whole(node, container):
    (node.volume / "rows").write_bytes(rows := os.urandom(30 << 20))

    snapshot = await node.back_up(ContainerID=container, Dump="echo note >&2; cat /data/rows")
    restored, _ = await node.fetch(snapshot)

    assert await node.list_complete() == [snapshot]
    assert (snapshot.IsDump, snapshot.SizeBytes, snapshot.FileCount) == (True, len(rows), 1)
    assert hash((restored / "dump").read_bytes()) == hash(rows)
    assert (restored / "dump").stat().st_mode & 0o777 == 0o644


async def test_failed_hook_does_not_show_the_value_of_a_secret_file(node):
    env, secret = node.env.containers, node.volume / "secret"
    secret.write_text("hunter2\n")
    host = {"Binds": ["data:/data"], "NetworkMode": "none"}
    config = {"Image": "busybox", "Cmd": ["sleep", "1000"], "HostConfig": host}
    request = msgspec.convert(config, ContainerCreateRequest)
    created = await create_container(
        env, request, secret_files=[str(secret)], admission=UNRESTRICTED
    )
    await start(env, created.Id)
    hook = ShellCommand("the hook", "echo bad $(cat /data/secret); exit 1", 60)

    with pytest.raises(CommandFailed) as raised:
        await run_in_container(env, created.Id, hook)

    assert raised.value.output == ["bad [secret]"]


async def test_output_is_whole_if_the_command_ends_before_it_is_read(node, container):
    chunks = []

    async def write(chunk):
        await until((node.volume / "ended").exists, "the command's end")
        chunks.append(chunk)

    script = "head -c 900000 /dev/zero; touch /data/ended"
    command = ShellCommand("the dump", script, 60, write)
    await run_in_container(node.env.containers, container, command)

    assert len(b"".join(chunks)) == 900_000


@both_versions
@pytest.mark.parametrize(
    ("script", "message", "output"),
    [
        ("head -c 4000000 /dev/urandom; echo lost >&2; exit 7", "exited with code 7", ["lost"]),
        ("true", "printed nothing", []),
    ],
)
async def test_failed_dump_leaves_no_snapshot_and_no_lock(node, container, script, message, output):
    with pytest.raises(CommandFailed, match=f"the dump command {message}") as caught:
        await node.back_up(ContainerID=container, Dump=script, **HOOKS)

    assert caught.value.output == output
    assert (node.list_files("snapshots"), node.list_files("locks")) == ([], [])
    assert (node.volume / "log").read_text() == "before\nafter\n"


async def test_files_are_read_between_the_hooks(node, container):
    restored, _ = await node.fetch(await node.back_up(ContainerID=container, **HOOKS))

    assert (restored / "log").read_text() == "before\n"
    assert (node.volume / "log").read_text() == "before\nafter\n"


async def test_set_is_read_in_one_run_of_the_hooks_and_is_recorded(node, container):
    await create_volume(node.env.volumes, "wal")
    names = ["wal", "data"]
    fields = {"OperationID": "op", "Repository": node.access, "Owner": "shop", "ClusterID": "c1"}
    fields |= {"Time": "2026-01-01T00:00:00Z", "SetID": "op", "SetVolumes": names, **HOOKS}
    parts = [steps.BackUpVolume(Volume=name, ContainerID=container, **fields) for name in names]
    step = steps.BackUpVolumes(OperationID="op", Steps=parts)

    restored, _ = await node.fetch((await back_up_volumes(node.env, step, node.progress))[1])

    assert (restored / "log").read_text() == "before\n"
    assert (node.volume / "log").read_text() == "before\nafter\n"
    assert [(s.SetID, s.SetVolumes) for s in await node.list_complete()] == [("op", names)] * 2


@pytest.mark.parametrize("hook", ["Before", "After"])
async def test_failed_hook_fails_the_backup(node, container, hook):
    commands = HOOKS | {hook: f"{HOOKS[hook]}; echo refused; exit 1"}

    with pytest.raises(
        CommandFailed, match=f"{hook.lower()} the backup exited with code 1$"
    ) as caught:
        await node.back_up(ContainerID=container, **commands)

    assert caught.value.output == ["refused"]
    assert await node.list_complete() == []
    assert (node.volume / "log").read_text() == "before\nafter\n"


async def test_hook_that_hangs_is_killed(node, container, monkeypatch):
    monkeypatch.setattr(hooks, "HOOK_TIMEOUT_S", 0.1)

    with pytest.raises(CommandFailed, match=r"did not end within 0\.1 s"):
        await node.back_up(ContainerID=container, Before="sleep 999")

    await until(lambda: list_commands(node, container) == ["sleep 1000"], "the hook's end")


@both_versions
async def test_interruption_ends_the_dump_and_runs_the_second_hook(node, container):
    task = await start_endless_backup(node, container)
    (pid,) = list_children("restic")
    assert PASSWORD not in run("ps", "-ww", "-o", "args=", str(pid))

    await cancel(task)

    assert (node.list_files("snapshots"), node.list_files("locks")) == ([], [])
    assert (node.volume / "log").read_text() == "before\nafter\n"
    await until(lambda: list_commands(node, container) == ["sleep 1000"], "the dump's end")


@both_versions
async def test_lock_is_removed_only_when_its_run_has_died(node, container):
    task = await start_endless_backup(node, container)
    with pytest.raises(RepositoryLocked, match="locked by PID"):
        await node.take(steps.ForgetSnapshots, IDs=[], Prune=True)
    await node.take(steps.CheckRepository)
    assert len(node.list_files("locks")) == 1

    os.kill(*list_children("restic"), signal.SIGKILL)

    with pytest.raises(Unavailable, match="killed by signal 9"):
        await task
    assert (node.list_files("snapshots"), node.list_files("locks")) == ([], [])


async def test_next_daemon_ends_the_dump_and_runs_the_second_hook(node, container):
    task = await start_endless_backup(node, container)
    journal = node.env.data_root / "restic/hooks"
    shutil.copy(*journal.iterdir(), journal / "left-by-a-killed-daemon.json")

    await hooks.recover_hooks(DataEnv(node.env.containers))

    assert "after" in (node.volume / "log").read_text()
    with pytest.raises(CommandFailed, match="the dump command exited with code 137"):
        await task
    assert list(journal.iterdir()) == []


async def test_dump_for_a_copy_waits_for_the_hooks_of_a_backup(node, container):
    backup = await start_endless_backup(node, container)
    assert node.env.dump_locks[container].locked()
    step = steps.StageDump(
        OperationID="copy", Index=0, Owner="", ContainerID=container, Dump="echo rows", **HOOKS
    )

    await asyncio.gather(stage_dump(node.env, step, StepProgress()), cancel(backup))

    assert (node.volume / "log").read_text().split() == ["before", "after"] * 2
