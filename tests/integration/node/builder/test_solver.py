"""Steps of builds on real parts: runc, overlayfs, network sandboxes."""

from __future__ import annotations

import asyncio
import os
import shutil
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import suppress
from pathlib import Path

import pytest
import pytest_asyncio

from api.errors import SkepError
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
from process.tasks import cancel
from tests.integration.node.builder.harness import CONTEXT, BuildHarness, running_builder
from tests.integration.node.node import TIMEOUT_SCALE

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def shared_harness() -> AsyncIterator[BuildHarness]:
    """Lend one builder to all these tests."""
    async with running_builder() as harness:
        yield harness


@pytest_asyncio.fixture(loop_scope="module")
async def harness(shared_harness: BuildHarness, tmp_path: Path) -> AsyncIterator[BuildHarness]:
    """Lend the builder; a test that leaves anything behind fails."""
    shared_harness.client.folders["context"] = tmp_path
    yield shared_harness
    left = {name: found for name, found in shared_harness.leftovers().items() if found}
    assert {} == left


async def until(condition: Callable[[], bool]) -> None:
    """Return when the condition holds."""
    async with asyncio.timeout(30 * TIMEOUT_SCALE):
        while not condition():  # noqa: ASYNC110 - it is not ours to be told by
            await asyncio.sleep(0.005)


async def test_a_command_leaves_what_it_wrote_and_nothing_else(harness: BuildHarness) -> None:
    stage = harness.chain().run(
        "echo hello; mkdir /made; echo a > /made/file; cat /etc/resolv.conf"
    )

    trees = await harness.solve(stage)

    assert "hello\nnameserver" in harness.output()
    assert ["made", "made/file"] == harness.files(trees[stage.last])


async def test_a_command_removes_files_of_the_layers_below(harness: BuildHarness) -> None:
    stage = harness.chain().run("echo a > /gone").run("rm /gone").run("ls /")

    await harness.solve(stage)

    assert "gone" not in harness.output()


async def test_an_equal_step_comes_from_the_cache(harness: BuildHarness) -> None:
    stage = harness.chain().run("date +%N > /a").run("date +%N > /b")
    first = await harness.solve(stage)

    again = await harness.solve(stage)

    assert first == again
    assert [True, True] == harness.cached()


async def test_a_step_without_cache_is_made_anew_and_all_above_it(harness: BuildHarness) -> None:
    first = await harness.solve(harness.chain().run("date +%N > /c").run("date +%N > /d"))

    stage = harness.chain().run("date +%N > /c", new=True).run("date +%N > /d")
    again = await harness.solve(stage)

    assert [False, False] == harness.cached()
    assert not set(again[stage.last]) & set(next(reversed(first.values()))[-2:])


async def test_a_failing_command_says_where_and_why(harness: BuildHarness) -> None:
    stage = harness.chain().run("echo here >&2; exit 3")

    with pytest.raises(StepFailed) as caught:
        await harness.solve(stage)

    assert (
        'process "/bin/sh -c echo here >&2; exit 3" did not complete successfully: exit code: 3'
        == caught.value.message
    )
    assert (3, (LineRange(2, 2),)) == (caught.value.exit_code, caught.value.lines)
    assert "here\n" == harness.output()


async def test_a_command_that_does_not_exist_is_told_from_one_that_fails(
    harness: BuildHarness,
) -> None:
    stage = harness.chain().add(RunCommand(arguments=("/no/such",)))

    with pytest.raises(DockerfileError, match="no such file or directory"):
        await harness.solve(stage)


async def test_a_cancelled_build_kills_its_command_at_once(harness: BuildHarness) -> None:
    stage = harness.chain().run("echo up; trap '' TERM; sleep 1000 & sleep 1000")
    building = asyncio.create_task(harness.solve(stage))
    await until(lambda: "up" in harness.output())

    building.cancel()
    with pytest.raises(asyncio.CancelledError):
        await building

    last = [each for each in harness.journal.events if isinstance(each, Vertex)][-1]
    assert CANCELED == last.error


async def test_files_of_the_client_are_copied_and_cached_by_content(
    harness: BuildHarness, tmp_path: Path
) -> None:
    (tmp_path / "f").write_text("one")
    stage = harness.chain().copy("f", "/dir/f").run("cat /dir/f")
    trees = await harness.solve(stage)

    (tmp_path / "f").touch()
    await harness.solve(stage)
    is_cached = harness.cached()
    (tmp_path / "f").write_text("two")
    await harness.solve(stage)

    assert ["dir", "dir/f"] == harness.files(trees[stage.steps[-2].id])
    assert [True, True] == is_cached
    assert [False, False] == harness.cached()
    assert "two" == harness.output()


async def test_a_rebuilt_but_equal_file_of_a_stage_keeps_its_copies(harness: BuildHarness) -> None:
    def stages(version: str) -> tuple[object, object]:
        first = harness.chain("a").run(f"echo {version} > /other; echo same > /file")
        second = harness.chain("b").copy("/file", "/file", StepFiles(first.last)).run("cat /file")
        return first, second

    await harness.solve(*stages("1"))
    await harness.solve(*stages("2"))

    assert [False, True, True] == harness.cached()


async def test_equal_steps_of_two_builds_run_once(harness: BuildHarness) -> None:
    stage = harness.chain().run("echo once; sleep 1; cat /proc/sys/kernel/random/uuid > /id")

    async with harness.job() as one, harness.job() as other:
        first, second = await asyncio.gather(solve(one, stage.steps), solve(other, stage.steps))

    assert first == second
    assert "once\n" == harness.output()


async def test_a_build_goes_on_when_the_one_that_ran_its_step_is_cancelled(
    harness: BuildHarness,
) -> None:
    stage = harness.chain().run("echo up; sleep 1; echo done > /done")
    first = asyncio.create_task(harness.solve(stage))
    await until(lambda: "up" in harness.output())
    second = asyncio.create_task(harness.solve(stage))
    await asyncio.sleep(0)

    first.cancel()

    trees = await second
    assert ["done"] == harness.files(trees[stage.last])


async def test_steps_that_need_nothing_of_one_another_run_side_by_side(
    harness: BuildHarness,
) -> None:
    meet = Mount(kind="cache", target="/meet", id="meet")
    wait = "until test -e /meet/{}; do usleep 10000; done"
    stages = [
        harness.chain("x").run(f"touch /meet/x; {wait.format('y')}", mounts=(meet,)),
        harness.chain("y").run(f"touch /meet/y; {wait.format('x')}", mounts=(meet,)),
    ]

    async with asyncio.timeout(60):
        await harness.solve(*stages)


async def test_a_cache_directory_is_kept_but_for_builds_without_cache(
    harness: BuildHarness,
) -> None:
    cache = Mount(kind="cache", target="/cache", mode=0o700)

    await harness.solve(harness.chain().run("touch /cache/kept", mounts=(cache,)))
    await harness.solve(harness.chain().run("ls /cache; stat -c %a /cache", mounts=(cache,)))
    seen = harness.output()
    await harness.solve(harness.chain().run("ls /cache; true", mounts=(cache,), new=True))

    assert "kept\n700\n" == seen
    assert "" == harness.output()


async def test_a_new_cache_directory_is_filled_from_a_source(
    harness: BuildHarness, tmp_path: Path
) -> None:
    (tmp_path / "seed").mkdir()
    (tmp_path / "seed" / "f").write_text("seed")
    cache = Mount(kind="cache", target="/c", id="filled", source=CONTEXT, source_path="/seed")

    await harness.solve(harness.chain().run("cat /c/f", mounts=(cache,)))

    assert "seed" == harness.output()


async def test_a_locked_cache_directory_has_one_user_at_a_time(harness: BuildHarness) -> None:
    cache = Mount(kind="cache", target="/c", id="locked", sharing="locked")
    script = "test ! -e /c/busy; touch /c/busy; usleep 100000; rm /c/busy; echo {}"

    await harness.solve(
        *(
            harness.chain(name).run(f"set -e; {script.format(name)}", mounts=(cache,))
            for name in "abc"
        )
    )

    assert ["a", "b", "c"] == sorted(harness.output().split())


def files_with(content: bytes, root: Path) -> Iterator[Path]:
    """Yield the files that hold some bytes; what is being deleted meanwhile holds none."""
    for folder, _, names in os.walk(root):
        for path in (Path(folder, name) for name in names):
            with suppress(FileNotFoundError):
                if path.is_file() and not path.is_symlink() and content in path.read_bytes():
                    yield path


async def test_secrets_are_shown_and_leave_no_trace(harness: BuildHarness) -> None:
    harness.client.secrets["s"] = b"hush-1234"
    mounts = (
        Mount(kind="secret", target="/run/secrets/s", id="s", mode=0o400, uid=33),
        Mount(kind="secret", target="", id="s", variable="TOKEN"),
    )
    script = "cat /run/secrets/s; stat -c ' %a %u ' /run/secrets/s; echo $TOKEN; ls /run > /seen"
    stage = harness.chain().run(script, mounts=mounts)

    trees = await harness.solve(stage)

    assert "hush-1234 400 33 \nhush-1234\n" == harness.output()
    assert ["seen"] == harness.files(trees[stage.last])
    assert [] == list(files_with(b"hush-1234", harness.root))


async def test_a_secret_that_is_required_must_be_there(harness: BuildHarness) -> None:
    mount = Mount(kind="secret", target="/s", id="nope", is_required=True)

    with pytest.raises(SkepError, match="secret nope: not found"):
        await harness.solve(harness.chain().run("true", mounts=(mount,)))


async def test_a_command_talks_to_the_clients_agent(harness: BuildHarness, tmp_path: Path) -> None:
    """The test stands in for the command's ssh, which the image has not."""
    harness.client.agents["default"] = b"keys"
    agent = Mount(kind="ssh", target="/run/buildkit/ssh_agent.0", mode=0o600)
    signs = Mount(kind="cache", target="/signs", id="signs")
    script = (
        "test -S $SSH_AUTH_SOCK && echo $SSH_AUTH_SOCK; until test -e /signs/end; do usleep 9; done"
    )
    building = asyncio.create_task(
        harness.solve(harness.chain().run(script, mounts=(agent, signs)))
    )
    await until(lambda: "agent" in harness.output())

    (socket,) = (harness.root / "exec" / "mounts").glob("*/*/agent")
    (tmp_path / "agent").symlink_to(socket)  # a socket's address must be short
    reader, writer = await asyncio.open_unix_connection(tmp_path / "agent")
    writer.write(b"which keys?")
    answer = await reader.read(100)
    writer.close()
    (folder,) = [each.name for each in harness.env.cache_dirs.all() if each.cache_id == "signs"]
    (harness.env.mounts.cache_dir(folder) / "end").touch()
    await building

    assert b"keys" == answer
    assert "/run/buildkit/ssh_agent.0\n" == harness.output()


async def test_bound_files_are_shown_and_what_is_written_to_them_is_lost(
    harness: BuildHarness, tmp_path: Path
) -> None:
    (tmp_path / "f").write_text("context")
    first = harness.chain("a").run("mkdir /d; echo stage > /d/g")
    stage = harness.chain("b").run(
        "cat /src/f /g; echo x > /src/f; echo x > /rw/d/g; touch /src/new; ! touch /ro/h 2>&-",
        mounts=(
            Mount(kind="bind", target="/src", source=CONTEXT),
            Mount(kind="bind", target="/g", source=StepFiles(first.last), source_path="/d/g",
                  read_only=True),
            Mount(kind="bind", target="/ro", source=CONTEXT, read_only=True),
            Mount(kind="bind", target="/rw", source=StepFiles(first.last)),
        ),
    )  # fmt: skip

    trees = await harness.solve(first, stage)

    assert harness.output().startswith("contextstage\n")
    assert [] == harness.files(trees[stage.last])
    assert not (tmp_path / "new").exists()
    assert "context" == (tmp_path / "f").read_text()


async def test_places_behind_links_leave_nothing_either(
    harness: BuildHarness, tmp_path: Path
) -> None:
    """Images of distributions have /etc/resolv.conf as a link to where nothing is."""
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc" / "resolv.conf").symlink_to("../run/resolve/conf")
    (tmp_path / "run").mkdir(mode=0o700)
    mount = Mount(kind="tmpfs", target="/var/run/deep/er")
    script = "grep -c nameserver /etc/resolv.conf; stat -c %a /run; touch /run/deep/er/f"
    stage = harness.chain().copy("/", "/").run("ln -s /run /var/run").run(script, mounts=(mount,))

    trees = await harness.solve(stage)

    assert "1\n700\n" == harness.output()
    assert [] == harness.files(trees[stage.last])


async def test_a_tmpfs_is_as_large_as_asked_for(harness: BuildHarness) -> None:
    mount = Mount(kind="tmpfs", target="/t", size_bytes=1 << 20)

    await harness.solve(
        harness.chain().run("df -k /t | tail -1 | awk '{print $2}'", mounts=(mount,))
    )

    assert "1024\n" == harness.output()


async def test_commands_have_the_limits_and_hosts_of_the_build(harness: BuildHarness) -> None:
    limits = StepLimits(shm_bytes=1 << 20, ulimits=(("nofile", 123, 123),))

    await harness.solve(
        harness.chain().run(
            "ulimit -n; df -k /dev/shm | tail -1 | awk '{print $2}'; grep h /etc/hosts"
        ),
        limits=limits,
        add_hosts=(("h.example", "10.1.2.3"),),
    )

    assert "123\n1024\n" in harness.output()
    assert "10.1.2.3\th.example\n" in harness.output()


async def test_networks_are_the_default_none_or_the_hosts(harness: BuildHarness) -> None:
    script = "ls /sys/class/net | tr '\\n' ' '; hostname"

    await harness.solve(harness.chain().run(script))
    seen = harness.output()
    await harness.solve(harness.chain().run(script, network="none"))
    seen += harness.output()
    with pytest.raises(SkepError, match=r"network.host is not allowed"):
        await harness.solve(harness.chain().run(script, network="host"))

    assert "eth0 lo buildkitsandbox\nlo buildkitsandbox\n" == seen


async def test_a_command_sees_no_host_and_no_other_build(harness: BuildHarness) -> None:
    script = "ls -d /proc/[0-9]*; grep CapBnd /proc/self/status; ls /; id; pwd; env"

    await harness.solve(harness.chain().run(f"exec sh -c '{script}'", directory="/tmp", user="www"))

    assert (
        "/proc/1\nCapBnd:\t00000000a80425fb\nbin\ndev\netc\nproc\nroot\nsys\ntmp\nvar\n"
        "uid=33(www) gid=33(www) groups=29(audio),33(www)\n/tmp\n"
    ) in harness.output()
    assert "HOSTNAME" not in harness.output()


async def test_a_directory_is_made_for_its_user(harness: BuildHarness) -> None:
    stage = harness.chain().add(MakeDirectory(path="/work/here", user="www")).run("ls /work")

    await harness.solve(stage)

    assert "here\n" == harness.output()


async def test_a_linked_copy_stands_alone(harness: BuildHarness, tmp_path: Path) -> None:
    (tmp_path / "f").write_text("f")
    copy = CopyFiles(
        parts=(CopyPart(source=CONTEXT, paths=("f",)),), destination="/f", is_link=True
    )

    one = harness.chain("a").run("touch /1").add(copy)
    other = harness.chain("b").run("touch /2").add(copy)
    trees = await harness.solve(one)
    again = await harness.solve(other)

    assert trees[one.last][-1] == again[other.last][-1]


@pytest.mark.skipif(shutil.which("crun") is None, reason="needs crun")
async def test_commands_run_with_crun_too(tmp_path: Path) -> None:
    """It refuses to run where versions 1 and 2 of control groups are mixed, so it sees one."""
    program = tmp_path / "crun"
    program.write_text(
        "#!/bin/sh\nexec unshare --mount sh -c 'umount /sys/fs/cgroup/unified 2>/dev/null;"
        ' exec crun --cgroup-manager=disabled "$@"\' crun "$@"\n'
    )
    program.chmod(0o755)
    crun = RuntimeBinary(str(program))
    async with running_builder(default_runtime="other", runtimes={"other": crun}) as harness:
        await harness.solve(harness.chain().run("echo hello"))
        assert "hello\n" == harness.output()

        with pytest.raises(StepFailed, match="exit code: 7"):
            await harness.solve(harness.chain().run("exit 7"))

        sleeping = asyncio.create_task(harness.solve(harness.chain().run("echo begun; sleep 60")))
        await until(lambda: "begun" in harness.output())
        await cancel(sleeping)
        assert {} == {name: found for name, found in harness.leftovers().items() if found}
