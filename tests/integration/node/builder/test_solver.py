"""The solver and its executor on real runc, overlayfs and network sandboxes."""

from __future__ import annotations

import asyncio
import os
import shutil
from collections.abc import AsyncIterator, Iterator
from contextlib import suppress
from pathlib import Path

import pytest
import pytest_asyncio

from engine.builder.dockerfile.errors import DockerfileError, StepFailed
from engine.builder.dockerfile.instructions import LineRange
from engine.builder.plan.options import StepLimits
from engine.builder.plan.steps import (
    CopyFiles,
    CopyPart,
    MakeDirectory,
    Mount,
    RunCommand,
    StepFiles,
)
from engine.builder.progress.events import CANCELED, Vertex
from engine.builder.solver.solve import solve
from engine.settings import RuntimeBinary
from skep.api.errors import SkepError
from skep.process.tasks import cancel
from tests.integration.node.builder.harness import CONTEXT, BuildHarness, running_builder
from tests.support.waiting import until

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def shared_harness() -> AsyncIterator[BuildHarness]:
    """Share one builder among the tests of this module."""
    async with running_builder() as harness:
        yield harness


@pytest_asyncio.fixture(loop_scope="module")
async def harness(shared_harness: BuildHarness, tmp_path: Path) -> AsyncIterator[BuildHarness]:
    """Yield the shared builder, and fail the test if it leaks resources."""
    shared_harness.client.folders["context"] = tmp_path
    yield shared_harness
    leaks = {name: resources for name, resources in shared_harness.leftovers().items() if resources}
    assert leaks == {}


async def test_run_layer_contains_only_the_files_that_the_command_wrote(
    harness: BuildHarness,
) -> None:
    stage = harness.new_stage().run(
        "echo hello; mkdir /made; echo a > /made/file; cat /etc/resolv.conf"
    )

    layers = await harness.solve(stage)

    assert "hello\nnameserver" in harness.output()
    assert harness.files(layers[stage.last]) == ["made", "made/file"]


async def test_run_deletes_files_of_lower_layers(harness: BuildHarness) -> None:
    stage = harness.new_stage().run("echo a > /gone").run("rm /gone").run("ls /")

    await harness.solve(stage)

    assert "gone" not in harness.output()


async def test_identical_step_is_a_cache_hit(harness: BuildHarness) -> None:
    stage = harness.new_stage().run("date +%N > /a").run("date +%N > /b")
    first = await harness.solve(stage)

    again = await harness.solve(stage)

    assert first == again
    assert harness.cache_hits() == [True, True]


async def test_no_cache_step_reruns_together_with_its_descendants(harness: BuildHarness) -> None:
    first = await harness.solve(harness.new_stage().run("date +%N > /c").run("date +%N > /d"))

    stage = harness.new_stage().run("date +%N > /c", no_cache=True).run("date +%N > /d")
    again = await harness.solve(stage)

    assert harness.cache_hits() == [False, False]
    assert not set(again[stage.last]) & set(next(reversed(first.values()))[-2:])


async def test_failed_run_reports_its_exit_code_and_line(harness: BuildHarness) -> None:
    stage = harness.new_stage().run("echo here >&2; exit 3")

    with pytest.raises(StepFailed) as caught:
        await harness.solve(stage)

    assert (
        caught.value.message
        == 'process "/bin/sh -c echo here >&2; exit 3" did not complete successfully: exit code: 3'
    )
    assert (caught.value.exit_code, caught.value.lines) == (3, (LineRange(2, 2),))
    assert harness.output() == "here\n"


async def test_missing_executable_is_distinguished_from_a_failed_command(
    harness: BuildHarness,
) -> None:
    stage = harness.new_stage().add(RunCommand(arguments=("/no/such",)))

    with pytest.raises(DockerfileError, match="no such file or directory"):
        await harness.solve(stage)


async def test_cancellation_kills_the_command_immediately(harness: BuildHarness) -> None:
    stage = harness.new_stage().run("echo up; trap '' TERM; sleep 1000 & sleep 1000")
    build_task = asyncio.create_task(harness.solve(stage))
    await until(lambda: "up" in harness.output())

    build_task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await build_task

    last = [event for event in harness.journal.events if isinstance(event, Vertex)][-1]
    assert last.error == CANCELED


async def test_context_files_are_copied_and_cached_by_content(
    harness: BuildHarness, tmp_path: Path
) -> None:
    (tmp_path / "f").write_text("one")
    stage = harness.new_stage().copy("f", "/dir/f").run("cat /dir/f")
    layers = await harness.solve(stage)

    (tmp_path / "f").touch()
    await harness.solve(stage)
    is_cached = harness.cache_hits()
    (tmp_path / "f").write_text("two")
    await harness.solve(stage)

    assert harness.files(layers[stage.steps[-2].id]) == ["dir", "dir/f"]
    assert is_cached == [True, True]
    assert harness.cache_hits() == [False, False]
    assert harness.output() == "two"


async def test_copy_from_stage_stays_cached_if_the_rebuilt_file_is_identical(
    harness: BuildHarness,
) -> None:
    def stages(version: str) -> tuple[object, object]:
        first = harness.new_stage("a").run(f"echo {version} > /other; echo same > /file")
        second = (
            harness.new_stage("b").copy("/file", "/file", StepFiles(first.last)).run("cat /file")
        )
        return first, second

    await harness.solve(*stages("1"))
    await harness.solve(*stages("2"))

    assert harness.cache_hits() == [False, True, True]


async def test_identical_steps_of_concurrent_builds_run_once(harness: BuildHarness) -> None:
    stage = harness.new_stage().run("echo once; sleep 1; cat /proc/sys/kernel/random/uuid > /id")

    async with harness.job() as first_job, harness.job() as second_job:
        first, second = await asyncio.gather(
            solve(first_job, stage.steps), solve(second_job, stage.steps)
        )

    assert first == second
    assert harness.output() == "once\n"


async def test_shared_step_completes_when_the_build_that_started_it_is_cancelled(
    harness: BuildHarness,
) -> None:
    stage = harness.new_stage().run("echo up; sleep 1; echo done > /done")
    first = asyncio.create_task(harness.solve(stage))
    await until(lambda: "up" in harness.output())
    second = asyncio.create_task(harness.solve(stage))
    await asyncio.sleep(0)

    first.cancel()

    layers = await second
    assert harness.files(layers[stage.last]) == ["done"]


async def test_independent_steps_run_concurrently(
    harness: BuildHarness,
) -> None:
    meet = Mount(kind="cache", target="/meet", id="meet")
    wait = "until test -e /meet/{}; do usleep 10000; done"
    stages = [
        harness.new_stage("x").run(f"touch /meet/x; {wait.format('y')}", mounts=(meet,)),
        harness.new_stage("y").run(f"touch /meet/y; {wait.format('x')}", mounts=(meet,)),
    ]

    async with asyncio.timeout(60):
        await harness.solve(*stages)


async def test_cache_mount_persists_except_in_no_cache_builds(
    harness: BuildHarness,
) -> None:
    cache = Mount(kind="cache", target="/cache", mode=0o700)

    await harness.solve(harness.new_stage().run("touch /cache/kept", mounts=(cache,)))
    await harness.solve(harness.new_stage().run("ls /cache; stat -c %a /cache", mounts=(cache,)))
    output = harness.output()
    await harness.solve(harness.new_stage().run("ls /cache; true", mounts=(cache,), no_cache=True))

    assert output == "kept\n700\n"
    assert harness.output() == ""


async def test_new_cache_mount_is_seeded_from_its_source(
    harness: BuildHarness, tmp_path: Path
) -> None:
    (tmp_path / "seed").mkdir()
    (tmp_path / "seed" / "f").write_text("seed")
    cache = Mount(kind="cache", target="/c", id="filled", source=CONTEXT, source_path="/seed")

    await harness.solve(harness.new_stage().run("cat /c/f", mounts=(cache,)))

    assert harness.output() == "seed"


async def test_locked_cache_mount_serializes_its_users(harness: BuildHarness) -> None:
    cache = Mount(kind="cache", target="/c", id="locked", sharing="locked")
    script = "test ! -e /c/busy; touch /c/busy; usleep 100000; rm /c/busy; echo {}"

    await harness.solve(
        *(
            harness.new_stage(name).run(f"set -e; {script.format(name)}", mounts=(cache,))
            for name in "abc"
        )
    )

    assert sorted(harness.output().split()) == ["a", "b", "c"]


def find_files_containing(content: bytes, root: Path) -> Iterator[Path]:
    """Yield the files that contain `content`, skipping files that are deleted meanwhile."""
    for directory, _, names in os.walk(root):
        for path in (Path(directory, name) for name in names):
            with suppress(FileNotFoundError):
                if path.is_file() and not path.is_symlink() and content in path.read_bytes():
                    yield path


async def test_secret_mount_is_readable_and_leaves_no_trace(harness: BuildHarness) -> None:
    harness.client.secrets["s"] = b"hush-1234"
    mounts = (
        Mount(kind="secret", target="/run/secrets/s", id="s", mode=0o400, uid=33),
        Mount(kind="secret", target="", id="s", variable="TOKEN"),
    )
    script = "cat /run/secrets/s; stat -c ' %a %u ' /run/secrets/s; echo $TOKEN; ls /run > /seen"
    stage = harness.new_stage().run(script, mounts=mounts)

    layers = await harness.solve(stage)

    assert harness.output() == "hush-1234 400 33 \nhush-1234\n"
    assert harness.files(layers[stage.last]) == ["seen"]
    assert list(find_files_containing(b"hush-1234", harness.root)) == []


async def test_missing_required_secret_fails_the_step(harness: BuildHarness) -> None:
    mount = Mount(kind="secret", target="/s", id="nope", is_required=True)

    with pytest.raises(SkepError, match="secret nope: not found"):
        await harness.solve(harness.new_stage().run("true", mounts=(mount,)))


async def test_ssh_mount_forwards_to_the_client_agent(
    harness: BuildHarness, tmp_path: Path
) -> None:
    """The image has no ssh client, so the test connects to the socket itself."""
    harness.client.agents["default"] = b"keys"
    agent = Mount(kind="ssh", target="/run/buildkit/ssh_agent.0", mode=0o600)
    signals = Mount(kind="cache", target="/signs", id="signs")
    script = (
        "test -S $SSH_AUTH_SOCK && echo $SSH_AUTH_SOCK; until test -e /signs/end; do usleep 9; done"
    )
    build_task = asyncio.create_task(
        harness.solve(harness.new_stage().run(script, mounts=(agent, signals)))
    )
    await until(lambda: "agent" in harness.output())

    (socket,) = (harness.root / "exec" / "mounts").glob("*/*/agent")
    (tmp_path / "agent").symlink_to(socket)  # a socket's address must be short
    reader, writer = await asyncio.open_unix_connection(tmp_path / "agent")
    writer.write(b"which keys?")
    response = await reader.read(100)
    writer.close()
    (directory,) = [
        record.name for record in harness.env.cache_dirs.all() if record.cache_id == "signs"
    ]
    (harness.env.mounts.cache_dir(directory) / "end").touch()
    await build_task

    assert response == b"keys"
    assert harness.output() == "/run/buildkit/ssh_agent.0\n"


async def test_bind_mount_is_readable_and_discards_writes(
    harness: BuildHarness, tmp_path: Path
) -> None:
    (tmp_path / "f").write_text("context")
    first = harness.new_stage("a").run("mkdir /d; echo stage > /d/g")
    stage = harness.new_stage("b").run(
        "cat /src/f /g; echo x > /src/f; echo x > /rw/d/g; touch /src/new; ! touch /ro/h 2>&-",
        mounts=(
            Mount(kind="bind", target="/src", source=CONTEXT),
            Mount(kind="bind", target="/g", source=StepFiles(first.last), source_path="/d/g",
                  read_only=True),
            Mount(kind="bind", target="/ro", source=CONTEXT, read_only=True),
            Mount(kind="bind", target="/rw", source=StepFiles(first.last)),
        ),
    )  # fmt: skip

    layers = await harness.solve(first, stage)

    assert harness.output().startswith("contextstage\n")
    assert harness.files(layers[stage.last]) == []
    assert not (tmp_path / "new").exists()
    assert (tmp_path / "f").read_text() == "context"


async def test_mount_points_behind_symlinks_leave_nothing_in_the_layer(
    harness: BuildHarness, tmp_path: Path
) -> None:
    """In distribution images, /etc/resolv.conf is often a dangling symlink."""
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc" / "resolv.conf").symlink_to("../run/resolve/conf")
    (tmp_path / "run").mkdir(mode=0o700)
    mount = Mount(kind="tmpfs", target="/var/run/deep/er")
    script = "grep -c nameserver /etc/resolv.conf; stat -c %a /run; touch /run/deep/er/f"
    stage = (
        harness.new_stage().copy("/", "/").run("ln -s /run /var/run").run(script, mounts=(mount,))
    )

    layers = await harness.solve(stage)

    assert harness.output() == "1\n700\n"
    assert harness.files(layers[stage.last]) == []


async def test_tmpfs_mount_has_the_requested_size(harness: BuildHarness) -> None:
    mount = Mount(kind="tmpfs", target="/t", size_bytes=1 << 20)

    await harness.solve(
        harness.new_stage().run("df -k /t | tail -1 | awk '{print $2}'", mounts=(mount,))
    )

    assert harness.output() == "1024\n"


async def test_run_gets_the_ulimits_shm_size_and_extra_hosts_of_the_build(
    harness: BuildHarness,
) -> None:
    limits = StepLimits(shm_bytes=1 << 20, ulimits=(("nofile", 123, 123),))

    await harness.solve(
        harness.new_stage().run(
            "ulimit -n; df -k /dev/shm | tail -1 | awk '{print $2}'; grep h /etc/hosts"
        ),
        limits=limits,
        add_hosts=(("h.example", "10.1.2.3"),),
    )

    assert "123\n1024\n" in harness.output()
    assert "10.1.2.3\th.example\n" in harness.output()


async def test_run_network_modes_default_none_and_host(harness: BuildHarness) -> None:
    script = "ls /sys/class/net | tr '\\n' ' '; hostname"

    await harness.solve(harness.new_stage().run(script))
    output = harness.output()
    await harness.solve(harness.new_stage().run(script, network="none"))
    output += harness.output()
    with pytest.raises(SkepError, match=r"network.host is not allowed"):
        await harness.solve(harness.new_stage().run(script, network="host"))

    assert output == "eth0 lo buildkitsandbox\nlo buildkitsandbox\n"


async def test_run_is_isolated_from_the_host_and_other_builds(harness: BuildHarness) -> None:
    script = "ls -d /proc/[0-9]*; grep CapBnd /proc/self/status; ls /; id; pwd; env"

    await harness.solve(
        harness.new_stage().run(f"exec sh -c '{script}'", directory="/tmp", user="www")
    )

    assert (
        "/proc/1\nCapBnd:\t00000000a80425fb\nbin\ndev\netc\nproc\nroot\nsys\ntmp\nvar\n"
        "uid=33(www) gid=33(www) groups=29(audio),33(www)\n/tmp\n"
    ) in harness.output()
    assert "HOSTNAME" not in harness.output()


async def test_workdir_is_created_for_its_user(harness: BuildHarness) -> None:
    stage = harness.new_stage().add(MakeDirectory(path="/work/here", user="www")).run("ls /work")

    await harness.solve(stage)

    assert harness.output() == "here\n"


async def test_copy_link_layer_is_independent_of_its_base(
    harness: BuildHarness, tmp_path: Path
) -> None:
    (tmp_path / "f").write_text("f")
    copy = CopyFiles(
        parts=(CopyPart(source=CONTEXT, paths=("f",)),), destination="/f", is_link=True
    )

    first_stage = harness.new_stage("a").run("touch /1").add(copy)
    second_stage = harness.new_stage("b").run("touch /2").add(copy)
    layers = await harness.solve(first_stage)
    again = await harness.solve(second_stage)

    assert layers[first_stage.last][-1] == again[second_stage.last][-1]


@pytest.mark.skipif(shutil.which("crun") is None, reason="needs crun")
async def test_steps_run_with_crun(tmp_path: Path) -> None:
    """The crun runtime refuses hybrid cgroup hosts, so the wrapper unmounts the v2 hierarchy."""
    wrapper = tmp_path / "crun"
    wrapper.write_text(
        "#!/bin/sh\nexec unshare --mount sh -c 'umount /sys/fs/cgroup/unified 2>/dev/null;"
        f" export XDG_RUNTIME_DIR={tmp_path}/run;"  # `crun --version` would create /run/crun
        ' exec crun --cgroup-manager=disabled "$@"\' crun "$@"\n'
    )
    wrapper.chmod(0o755)
    crun = RuntimeBinary(str(wrapper))
    async with running_builder(default_runtime="other", runtimes={"other": crun}) as harness:
        await harness.solve(harness.new_stage().run("echo hello"))
        assert harness.output() == "hello\n"

        with pytest.raises(StepFailed, match="exit code: 7"):
            await harness.solve(harness.new_stage().run("exit 7"))

        build_task = asyncio.create_task(
            harness.solve(harness.new_stage().run("echo begun; sleep 60"))
        )
        await until(lambda: "begun" in harness.output())
        await cancel(build_task)
        assert {
            name: resources for name, resources in harness.leftovers().items() if resources
        } == {}
