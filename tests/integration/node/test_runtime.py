"""The runtime and monitor adapters on real runc and conmon."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Sequence
from pathlib import Path
from typing import Any

import pytest

from engine.runtime.adapters.bundles import BundleDirectories
from engine.runtime.adapters.conmon import Conmon
from engine.runtime.adapters.conmon_stream import ConmonStream
from engine.runtime.adapters.kernel import read_features
from engine.runtime.adapters.runc import Runc
from engine.runtime.core.oci_spec import Namespaces, SpecInput, build_exec_process, build_spec
from engine.runtime.core.runtime_errors import RuntimeFailed
from engine.runtime.core.users import ProcessUser
from engine.runtime.ports.runtime import ExecSpec, MonitoredProcess, MonitorSpec
from engine.settings import LiveSettings, RuntimeBinary, Settings
from skep.api.types.containers import ContainerConfig, HostConfig
from tests.support.waiting import TIMEOUT_SCALE

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="containers need root"),
    pytest.mark.skipif(shutil.which("runc") is None, reason="runc is not installed"),
    pytest.mark.skipif(shutil.which("conmon") is None, reason="conmon is not installed"),
    pytest.mark.skipif(not Path("/bin/busybox").exists(), reason="busybox is not installed"),
]
RUNC = RuntimeBinary("runc")
ROOT = ProcessUser(0, 0, (0,))
_WAIT_S = 20.0 * TIMEOUT_SCALE
_APPLETS = "sh cat true sleep echo head yes stty ls env id wc dd seq kill tail".split()  # noqa: SIM905  (shorter than a list)


class RuntimeHarness:
    """Runs containers on one busybox rootfs, and removes them afterwards."""

    def __init__(self, directory: Path) -> None:
        settings = LiveSettings(Settings(exec_root=directory / "run"))
        self.directory = directory
        self.monitor = Conmon(settings)
        self.runtime = Runc(settings)
        self.bundles = BundleDirectories(settings)
        self.features = read_features()
        self.inputs: dict[str, SpecInput] = {}
        self.rootfs = directory / "rootfs"
        for top in ("bin", "proc", "sys", "dev", "etc", "tmp"):
            (self.rootfs / top).mkdir(parents=True)
        shutil.copy("/bin/busybox", self.rootfs / "bin/busybox")
        for applet in _APPLETS:
            (self.rootfs / "bin" / applet).symlink_to("busybox")

    def id_of(self, name: str) -> str:
        """Return an id that no other test run uses."""
        return f"e{os.getpid()}-{name}"

    async def create(
        self,
        name: str,
        command: Sequence[str],
        *,
        host: HostConfig | None = None,
        config: ContainerConfig | None = None,
    ) -> MonitoredProcess:
        """Create a container without starting it."""
        container_id = self.id_of(name)
        config = config or ContainerConfig()
        spec_input = SpecInput(
            container_id=container_id,
            config=config,
            host_config=host or HostConfig(),
            path=command[0],
            args=command[1:],
            rootfs=str(self.rootfs),
            user=ROOT,
            hostname="box",
            features=self.features,
            namespaces=Namespaces(cgroup="" if self.features.cgroup_version == 2 else "host"),
            cgroups_path=f"/skep-test-e/{container_id}",
        )
        self.inputs[container_id] = spec_input
        bundle = await self.bundles.create(container_id)
        spec = MonitorSpec(
            container_id=container_id,
            bundle=bundle,
            runtime=RUNC,
            log_path=bundle / "log",
            tty=config.Tty,
            stdin=config.OpenStdin,
            leave_stdin_open=config.OpenStdin and not config.StdinOnce,
        )
        async with self.monitor.spawn(spec) as create:
            await self.bundles.write_config(container_id, build_spec(spec_input))
            return await create()

    async def start(self, name: str) -> None:
        """Start a created container."""
        await self.runtime.start(RUNC, self.id_of(name))

    async def run(self, name: str, command: Sequence[str], **more: Any) -> tuple[int | None, str]:
        """Run a container until it exits; return its exit code and its log text."""
        monitored = await self.create(name, command, **more)
        await self.start(name)
        exit_status = await asyncio.wait_for(self.monitor.wait(monitored), _WAIT_S)
        return exit_status.exit_code, self.log(name)

    def log(self, name: str) -> str:
        """Return the log text, without timestamps and stream names."""
        lines = (self.bundles.directory(self.id_of(name)) / "log").read_text().splitlines()
        return "\n".join(line.split(" ", 3)[3] for line in lines)

    async def exec(
        self, name: str, command: Sequence[str], *, tty: bool = False, stdin: bool = False
    ) -> tuple[MonitoredProcess, ConmonStream]:
        """Run a command in a container."""
        container_id = self.id_of(name)
        process = build_exec_process(
            container=self.inputs[container_id], command=command, user=ROOT, tty=tty
        )
        directory = await self.bundles.write_exec(container_id, "x1", process)
        spec = ExecSpec(
            container_id=container_id,
            exec_id="x1",
            directory=directory,
            runtime=RUNC,
            tty=tty,
            stdin=stdin,
        )
        return await self.monitor.exec(spec)

    async def clean(self) -> None:
        """Remove all containers, running or not."""
        for container_id in await self.runtime.list_ids() | await self.bundles.list_ids():
            await self.runtime.delete(RUNC, container_id)
            await self.bundles.remove(container_id)
        for directory in find_cgroups("skep-test-e"):
            with contextlib.suppress(OSError):
                os.rmdir(directory)


def find_cgroups(path: str) -> list[Path]:
    """Return a cgroup's directories: one per hierarchy on v1, or a single one on v2."""
    mount = Path("/sys/fs/cgroup")
    return [*mount.glob(path), *mount.glob(f"*/{path}")]


def list_children() -> set[str]:
    """Return the pids of this thread's children, including zombies."""
    return set(Path("/proc/thread-self/children").read_text().split())


def runc_mtime_ns() -> int:
    """Return the mtime of the host's runc binary."""
    return Path(shutil.which("runc") or "").stat().st_mtime_ns


@pytest.fixture
async def harness(tmp_path: Path) -> AsyncIterator[RuntimeHarness]:
    """Yield a harness with a rootfs and the adapters."""
    runtime = RuntimeHarness(tmp_path)
    try:
        yield runtime
    finally:
        await runtime.clean()


async def drain(stream: ConmonStream) -> dict[int, bytes]:
    """Read a stream to its end; return the bytes by stream number."""
    output: dict[int, bytes] = {}
    async with asyncio.timeout(_WAIT_S):
        while (chunk := await stream.read()) is not None:
            output[chunk[0]] = output.get(chunk[0], b"") + chunk[1]
    return output


async def read_until(stream: ConmonStream, mark: bytes) -> bytes:
    """Read until the output contains `mark`."""
    output = b""
    async with asyncio.timeout(_WAIT_S):
        while mark not in output:
            chunk = await stream.read()
            assert chunk is not None, output
            output += chunk[1]
    return output


@pytest.mark.parametrize("code", [0, 1, 42, 255])
async def test_exit_code_is_that_of_the_process(harness: RuntimeHarness, code: int) -> None:
    assert await harness.run("code", ["sh", "-c", f"exit {code}"]) == (code, "")


async def test_death_by_signal_exits_with_128_plus_the_signal(harness: RuntimeHarness) -> None:
    monitored = await harness.create("killed", ["sleep", "100"])
    await harness.start("killed")
    harness.runtime.signal(monitored.pid, signal.SIGKILL)

    exit_status = await asyncio.wait_for(harness.monitor.wait(monitored), _WAIT_S)

    assert exit_status.exit_code == 137


@pytest.mark.parametrize(("command", "code"), [("nosuch", 127), ("/etc", 126), ("/nosuch", 127)])
async def test_unusable_command_fails_create_with_126_or_127(
    harness: RuntimeHarness, command: str, code: int
) -> None:
    with pytest.raises(
        RuntimeFailed, match="OCI runtime create failed: runc create failed"
    ) as caught:
        await harness.create("bad", [command])

    assert caught.value.exit_code == code
    assert "unable to start container process" in caught.value.message


async def test_output_is_logged_completely(harness: RuntimeHarness) -> None:
    code, text = await harness.run("lines", ["seq", "1", "1000"])

    assert (code, text.split()) == (0, [str(n) for n in range(1, 1001)])


async def test_attached_before_start_sees_both_streams_from_the_first_byte(
    harness: RuntimeHarness,
) -> None:
    monitored = await harness.create("att", ["sh", "-c", "echo out; echo err >&2"])
    stream = await harness.monitor.attach(monitored.directory)

    await harness.start("att")

    assert await drain(stream) == {1: b"out\n", 2: b"err\n"}
    stream.close()


async def test_stdin_eof_reaches_the_process(harness: RuntimeHarness) -> None:
    config = ContainerConfig(OpenStdin=True, StdinOnce=True)
    monitored = await harness.create("cat", ["wc", "-c"], config=config)
    stream = await harness.monitor.attach(monitored.directory)
    await harness.start("cat")

    reading = asyncio.create_task(drain(stream))
    await stream.write(b"x" * 1_000_000)
    stream.write_eof()

    assert (await reading)[1].strip() == b"1000000"
    stream.close()


async def test_terminal_can_be_resized(harness: RuntimeHarness) -> None:
    config = ContainerConfig(Tty=True, OpenStdin=True)
    monitored = await harness.create("tty", ["sh"], config=config)
    stream = await harness.monitor.attach(monitored.directory)
    await harness.start("tty")

    harness.monitor.resize(monitored.directory, 33, 77)
    await stream.write(b"while [ \"$(stty size)\" != '33 77' ]; do :; done; echo si''zed\n")
    await read_until(stream, b"sized")
    await stream.write(b"exit 5\n")

    exit_status = await asyncio.wait_for(harness.monitor.wait(monitored), _WAIT_S)
    assert exit_status.exit_code == 5
    stream.close()


async def test_exec_runs_in_a_running_container(harness: RuntimeHarness) -> None:
    await harness.create("host", ["sleep", "100"])
    await harness.start("host")

    monitored, stream = await harness.exec("host", ["sh", "-c", "echo in; echo er >&2; exit 9"])

    assert await drain(stream) == {1: b"in\n", 2: b"er\n"}
    exit_status = await asyncio.wait_for(harness.monitor.wait(monitored), _WAIT_S)
    assert exit_status.exit_code == 9
    stream.close()


async def test_exec_reads_stdin_until_eof(harness: RuntimeHarness) -> None:
    await harness.create("host", ["sleep", "100"])
    await harness.start("host")

    monitored, stream = await harness.exec("host", ["cat"], stdin=True)
    await stream.write(b"ping\n")
    await read_until(stream, b"ping\n")
    stream.write_eof()

    assert (await asyncio.wait_for(harness.monitor.wait(monitored), _WAIT_S)).exit_code == 0
    stream.close()


async def test_exec_delivers_output_that_children_write_after_it_exits(
    harness: RuntimeHarness,
) -> None:
    """With `exec > >(tee log)` in a script, the last lines come from the child."""
    await harness.create("host", ["sleep", "100"])
    await harness.start("host")
    script = "(usleep 300000; echo out; echo err >&2) & echo first; exit 4"

    monitored, stream = await harness.exec("host", ["sh", "-c", script], stdin=True)

    assert await drain(stream) == {1: b"first\nout\n", 2: b"err\n"}
    assert (await asyncio.wait_for(harness.monitor.wait(monitored), _WAIT_S)).exit_code == 4
    stream.close()


async def test_exec_ends_although_a_child_keeps_its_output_open(harness: RuntimeHarness) -> None:
    """The child may be a background service. Its output up to then is delivered."""
    await harness.create("host", ["sleep", "100"])
    await harness.start("host")
    script = "(while :; do echo on; usleep 50000; done) & exit 0"

    _, stream = await harness.exec("host", ["sh", "-c", script])

    assert (await asyncio.wait_for(drain(stream), _WAIT_S))[1].count(b"on\n") > 5
    stream.close()


async def test_exec_on_a_terminal(harness: RuntimeHarness) -> None:
    await harness.create("host", ["sleep", "100"])
    await harness.start("host")

    monitored, stream = await harness.exec(
        "host", ["sh", "-c", "test -t 0 && echo tty; exit 3"], tty=True
    )

    assert b"tty" in await read_until(stream, b"\r\n")
    assert (await asyncio.wait_for(harness.monitor.wait(monitored), _WAIT_S)).exit_code == 3
    stream.close()


@pytest.mark.parametrize(("command", "code"), [("nosuch", 127), ("/etc", 126)])
async def test_unusable_exec_command_fails_with_the_docker_message(
    harness: RuntimeHarness, command: str, code: int
) -> None:
    await harness.create("host", ["sleep", "100"])
    await harness.start("host")

    with pytest.raises(RuntimeFailed) as caught:
        await harness.exec("host", [command])

    assert caught.value.exit_code == code
    assert caught.value.message.startswith("OCI runtime exec failed: exec failed: unable to start ")
    assert f'container process: exec: "{command}"' in caught.value.message


async def test_stalled_reader_loses_no_output_and_gets_the_exit(harness: RuntimeHarness) -> None:
    size = 8 << 20
    monitored = await harness.create("slow", ["sh", "-c", f"yes 0123456 | head -c {size}"])
    stream = await harness.monitor.attach(monitored.directory)
    await harness.start("slow")

    first = await stream.read()  # then stop reading until the process exits or blocks
    assert first is not None
    harness.monitor.reopen_log(monitored.directory)
    rest = await drain(stream)

    assert len(first[1]) + len(rest[1]) == size
    assert (await asyncio.wait_for(harness.monitor.wait(monitored), _WAIT_S)).exit_code == 0
    stream.close()


async def test_exit_is_detected_while_a_reader_is_stalled(harness: RuntimeHarness) -> None:
    monitored = await harness.create("stuck", ["sh", "-c", "yes"])
    stream = await harness.monitor.attach(monitored.directory)
    await harness.start("stuck")
    assert await stream.read() is not None

    harness.runtime.signal(monitored.pid, signal.SIGKILL)

    exit_status = await asyncio.wait_for(harness.monitor.wait(monitored), _WAIT_S)
    assert exit_status.exit_code == 137
    stream.close()


async def test_monitor_runs_in_its_own_directory(harness: RuntimeHarness) -> None:
    monitored = await harness.create("cwd", ["true"])

    cwd = os.readlink(f"/proc/{monitored.monitor_pid}/cwd")

    assert cwd == str(monitored.directory)


async def test_oom_kill_is_reported(harness: RuntimeHarness) -> None:
    host = HostConfig(Memory=8 << 20, MemorySwap=8 << 20)
    monitored = await harness.create("oom", ["tail", "/dev/zero"], host=host)
    await harness.start("oom")

    exit_status = await asyncio.wait_for(harness.monitor.wait(monitored), _WAIT_S)

    assert (exit_status.exit_code, exit_status.oom_killed) == (137, True)


async def test_delete_leaves_no_state_and_no_cgroup(harness: RuntimeHarness) -> None:
    await harness.run("gone", ["true"])

    await harness.runtime.delete(RUNC, harness.id_of("gone"))

    assert harness.id_of("gone") not in await harness.runtime.list_ids()
    assert find_cgroups(f"skep-test-e/{harness.id_of('gone')}") == []


async def test_delete_kills_a_running_container(harness: RuntimeHarness) -> None:
    monitored = await harness.create("alive", ["sleep", "100"])
    await harness.start("alive")

    await harness.runtime.delete(RUNC, harness.id_of("alive"))

    assert (await asyncio.wait_for(harness.monitor.wait(monitored), _WAIT_S)).exit_code == 137


async def test_paused_process_continues_after_resume(harness: RuntimeHarness) -> None:
    config = ContainerConfig(OpenStdin=True, StdinOnce=True)
    monitored = await harness.create("ice", ["cat"], config=config)
    stream = await harness.monitor.attach(monitored.directory)
    await harness.start("ice")

    await harness.runtime.pause(RUNC, harness.id_of("ice"))
    await stream.write(b"late\n")
    await harness.runtime.resume(RUNC, harness.id_of("ice"))

    assert b"late\n" in await read_until(stream, b"late\n")
    stream.close()


async def test_many_waiters_get_the_same_exit(harness: RuntimeHarness) -> None:
    monitored = await harness.create("many", ["sh", "-c", "exit 4"])
    waits = [asyncio.create_task(harness.monitor.wait(monitored)) for _ in range(20)]
    await harness.start("many")

    exit_status = await asyncio.wait_for(asyncio.gather(*waits), _WAIT_S)

    assert {status.exit_code for status in exit_status} == {4}


_CREATOR = """
import asyncio, os, signal, sys
from pathlib import Path
from skep.api.types.containers import ContainerConfig
from tests.integration.node import test_runtime
async def main() -> None:
    box = test_runtime.RuntimeHarness(Path(sys.argv[1]))
    config = ContainerConfig(OpenStdin=True)
    await box.create("kept", ["sh", "-c", "read line; echo got $line; exit 6"], config=config)
    await box.start("kept")
    print(box.id_of("kept"), flush=True)
    os.kill(os.getpid(), signal.SIGKILL)
asyncio.run(main())
"""


async def test_killing_the_daemon_leaves_the_container_adoptable(tmp_path: Path) -> None:
    creator = await asyncio.to_thread(
        subprocess.run,
        [sys.executable, "-c", _CREATOR, str(tmp_path)],
        capture_output=True,
        text=True,
        check=False,
        cwd=Path(__file__).parents[3],
    )
    container_id = creator.stdout.strip()
    assert creator.returncode == -signal.SIGKILL, creator.stderr
    settings = LiveSettings(Settings(exec_root=tmp_path / "run"))
    monitor, bundles, runtime = Conmon(settings), BundleDirectories(settings), Runc(settings)
    try:
        monitored = monitor.adopt(bundles.directory(container_id))
        assert monitored is not None
        assert monitor.last_exit(monitored.directory) is None
        stream = await monitor.attach(monitored.directory)
        await stream.write(b"again\n")
        assert (await drain(stream))[1] == b"got again\n"
        exit_status = await asyncio.wait_for(monitor.wait(monitored), _WAIT_S)
        assert exit_status.exit_code == 6
        assert monitor.last_exit(monitored.directory) == exit_status
        assert monitor.adopt(monitored.directory) is None
        stream.close()
    finally:
        await runtime.delete(RUNC, container_id)


async def test_fresh_container_has_only_its_three_descriptors(harness: RuntimeHarness) -> None:
    """CVE-2024-21626: a leaked host descriptor would allow an escape from the container."""
    _, text = await harness.run("fds", ["sh", "-c", "for f in /proc/self/fd/*; do echo $f; done"])

    numbers = {int(line.rsplit("/", 1)[1]) for line in text.split() if line[-1].isdigit()}
    assert numbers <= {0, 1, 2, 3}, text  # 3 is the shell reading its own directory


async def test_default_capabilities_groups_and_seccomp(harness: RuntimeHarness) -> None:
    """CVE-2022-24769: no inheritable or ambient capabilities, exact groups, and a filter."""
    _, text = await harness.run("caps", ["cat", "/proc/self/status"])

    status = dict(line.split(":", 1) for line in text.splitlines() if ":" in line)
    fields = {name: status[name].strip() for name in ("CapInh", "CapAmb", "Groups", "Seccomp")}
    assert fields == {
        "CapInh": "0" * 16,
        "CapAmb": "0" * 16,
        "Groups": "0",
        "Seccomp": "2",
    }
    assert status["CapBnd"].strip() == status["CapEff"].strip() == "00000000a80425fb"


async def test_default_masked_and_read_only_paths_are_enforced(harness: RuntimeHarness) -> None:
    script = "wc -c </proc/keys; echo 1 >/proc/sys/kernel/panic || echo protected; ls /sys/firmware"
    _, text = await harness.run("masks", ["sh", "-c", script])

    assert text.split()[0] == "0"
    assert "protected" in text


async def test_proc_self_exe_entrypoint_cannot_overwrite_runc(harness: RuntimeHarness) -> None:
    """CVE-2019-5736: an entrypoint of /proc/self/exe must not reach the host's binary."""
    before = runc_mtime_ns()

    with contextlib.suppress(RuntimeFailed):
        code, _ = await harness.run("self", ["/proc/self/exe", "--version"])
        assert code != 0

    assert before == runc_mtime_ns()


@pytest.mark.parametrize("link", ["dev", "proc", "sys"])
async def test_symlinked_dev_proc_or_sys_cannot_escape_the_rootfs(
    harness: RuntimeHarness, link: str
) -> None:
    """CVE-2026-41579: a symlink in place of /dev must not redirect a mount to the host."""
    outside = harness.directory / "outside"
    outside.mkdir()
    (harness.rootfs / link).rmdir()
    (harness.rootfs / link).symlink_to(outside)

    with contextlib.suppress(RuntimeFailed):
        await harness.run("link", ["true"])

    assert list(outside.iterdir()) == []


async def create_empty_bundle(harness: RuntimeHarness) -> MonitorSpec:
    container_id = harness.id_of("abandoned")
    return MonitorSpec(
        container_id=container_id,
        bundle=await harness.bundles.create(container_id),
        runtime=RUNC,
        log_path=None,
        tty=False,
        stdin=False,
        leave_stdin_open=False,
    )


async def test_monitor_that_still_waits_is_killed_and_creates_nothing(
    harness: RuntimeHarness,
) -> None:
    spec = await create_empty_bundle(harness)
    earlier_pids = list_children()

    async with harness.monitor.spawn(spec):
        assert len(list_children() - earlier_pids) == 1

    assert list_children() - earlier_pids == set()
    assert await harness.runtime.list_ids() == set()


async def test_monitor_is_killed_if_a_start_is_cancelled_during_the_move_to_its_cgroup(
    harness: RuntimeHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    monitor = Conmon(LiveSettings(Settings(exec_root=harness.directory, monitor_cgroup="unused")))
    spec, loop = await create_empty_bundle(harness), asyncio.get_running_loop()
    earlier_pids = list_children()

    async with monitor.spawn(spec) as create:
        creating = asyncio.ensure_future(create())
        monkeypatch.setattr(
            "engine.runtime.adapters.conmon.move_to_cgroup",
            lambda *_: loop.call_soon_threadsafe(creating.cancel),
        )
        await asyncio.wait([creating])

    assert creating.cancelled()
    assert list_children() - earlier_pids == set()
