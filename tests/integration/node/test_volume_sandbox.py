"""The sandbox for rsync and restic: a volume's files lead nowhere else, and no process survives."""

from __future__ import annotations

import asyncio
import os
import stat
import sys
from asyncio.subprocess import PIPE

import pytest

from agent.data.sandbox.process import ProgramMissing, VolumeMount, run_in_sandbox
from engine.core.id_maps import IdMaps

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")

both_modes = pytest.mark.parametrize("is_isolated", [False, True])


@pytest.fixture
def volume(tmp_path):
    (tmp_path / "volume").mkdir()
    (tmp_path / "outside").write_text("private")
    return tmp_path / "volume"


async def run_shell(script, mount, is_isolated=False):
    async with run_in_sandbox(["sh", "-c", script], mount, is_isolated=is_isolated) as process:
        return b"".join(await process.communicate()).decode()


@both_modes
async def test_links_and_devices_in_the_volume_cannot_be_opened(volume, is_isolated):
    (volume / "link").symlink_to(volume.parent)
    os.mknod(volume / "null", stat.S_IFCHR | 0o666, os.makedev(1, 3))
    script = "pwd; cat link/outside null; echo x > link/outside"

    output = await run_shell(script, VolumeMount(volume, is_writable=True), is_isolated)

    assert output.splitlines()[:3] == [
        "/skep-volume",
        "cat: link/outside: Too many levels of symbolic links",
        "cat: null: Permission denied",
    ]
    assert (volume.parent / "outside").read_text() == "private"


async def test_volume_is_read_only_by_default(volume):
    assert "Read-only file system" in await run_shell("touch new", VolumeMount(volume))


@both_modes
async def test_only_isolation_hides_the_hosts_files(volume, is_isolated):
    output = await run_shell(f"cat {volume.parent}/outside", VolumeMount(volume), is_isolated)

    assert (output == "private") == (not is_isolated)


async def test_owners_appear_as_in_a_remapped_container(volume):
    os.chown(volume, 100_999, 200_007)
    volume.chmod(0o700)
    id_maps = IdMaps.from_text("0:100000:65536;0:200000:65536;")
    mount = VolumeMount(volume, is_writable=True, id_maps=id_maps)

    output = await run_shell("stat -c %u:%g .; touch new; chown 5:6 new", mount)

    created = (volume / "new").stat()
    assert (output, created.st_uid, created.st_gid) == ("999:7\n", 100_005, 200_006)


async def test_missing_program_is_named():
    with pytest.raises(ProgramMissing, match="no-such-tool is not installed"):
        async with run_in_sandbox(["no-such-tool"]):
            pass


@both_modes
async def test_children_end_with_the_block(volume, is_isolated):
    command = ["sh", "-c", "sleep 600 & echo ready; wait"]
    async with run_in_sandbox(command, VolumeMount(volume), is_isolated=is_isolated) as process:
        await process.stdout.readline()

    assert process.stdout.at_eof()


DAEMON = """
import asyncio, sys
from agent.data.sandbox.process import run_in_sandbox
async def main():
    command, is_isolated = ["sh", "-c", "echo ready; exec sleep 600"], sys.argv[1] == "True"
    async with run_in_sandbox(command, stdout=1, is_isolated=is_isolated) as process:
        await process.wait()
asyncio.run(main())
"""


@both_modes
async def test_program_dies_with_a_killed_daemon(is_isolated):
    daemon = await asyncio.create_subprocess_exec(
        sys.executable, "-c", DAEMON, str(is_isolated), stdout=PIPE
    )
    assert await daemon.stdout.readline() == b"ready\n"

    daemon.kill()

    assert await asyncio.wait_for(daemon.stdout.read(), 30) == b""
    await daemon.wait()
