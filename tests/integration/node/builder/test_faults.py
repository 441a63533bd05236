"""Faults during a build: killed daemons, cancellation, timeouts and full disks."""

from __future__ import annotations

import asyncio
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from engine.builder.dockerfile.errors import DockerfileError
from engine.core.id_maps import IdMap, IdMaps
from engine.settings import BuilderSettings
from skep.api.errors import Expired
from skep.process.tasks import cancel
from tests.integration.node.builder.build_until_killed import DOCKERFILE
from tests.integration.node.builder.harness import (
    BuildHarness,
    running_builder,
    settings_in,
    start_builder,
)
from tests.integration.node.network_harness import run
from tests.support.waiting import TIMEOUT_SCALE


def find_leaks(harness: BuildHarness) -> dict[str, list[str]]:
    """Return the resources that a build leaked, by kind."""
    return {name: resources for name, resources in harness.leftovers().items() if resources}


async def wait_for_cleanup(harness: BuildHarness) -> None:
    """Wait for cleanup. The kernel deletes the links of a closed namespace asynchronously."""
    try:
        async with asyncio.timeout(10 * TIMEOUT_SCALE):
            while find_leaks(harness):  # noqa: ASYNC110 - there is no event to wait for
                await asyncio.sleep(0.01)
    except TimeoutError:
        assert find_leaks(harness) == {}


@pytest.fixture
def root() -> Iterator[Path]:
    """Yield a root directory for successive daemons."""
    with tempfile.TemporaryDirectory(prefix="skep-build-") as directory:
        yield Path(directory)


async def build_and_kill(root: Path, after_s: float) -> dict[str, str]:
    """Kill a builder `after_s` after its first image; return the acknowledged ids by number."""
    process = await asyncio.create_subprocess_exec(
        sys.executable,
        "-m",
        "tests.integration.node.builder.build_until_killed",
        str(root),
        stdout=subprocess.PIPE,
    )
    assert process.stdout is not None
    lines = [await process.stdout.readline()]
    while not lines[-1].startswith(b"image "):
        assert lines[-1], "the builder exited early"
        lines.append(await process.stdout.readline())
    await asyncio.sleep(after_s)
    process.kill()
    lines += (await process.stdout.read()).splitlines()
    await process.wait()
    acknowledgements = [line.decode().split() for line in lines if line.startswith(b"image ")]
    return {number: image_id for _, number, image_id in acknowledgements}


@pytest.mark.parametrize("moment_s", [0.0, 0.05, 0.1, 0.15, 0.2, 0.25, 0.3])
async def test_killed_builder_loses_no_image_and_leaks_nothing(root: Path, moment_s: float) -> None:
    harness = await start_builder(settings_in(root))
    await harness.load_busybox()
    await harness.stop()

    images = await build_and_kill(root, moment_s)

    harness = await start_builder(settings_in(root))
    try:
        assert find_leaks(harness) == {}
        harness.client.secrets["s"] = b"secret"
        harness.client.folders["context"] = root
        for number, image_id in images.items():
            again = await harness.build(DOCKERFILE.format(f"{root.name}-{number}"))
            assert (again.id, all(harness.cache_hits())) == (image_id, True)
        store = harness.env.images
        assert store.snapshotter.layers() <= store.store.chains_in_use() | store.store.held()
    finally:
        await harness.destroy()


async def test_unrecorded_layer_is_removed_with_the_interrupted_step_above_it(root: Path) -> None:
    """A step starts before the cache record of the previous step is on disk."""
    layer = f"sha256:{'a' * 64}"
    harness = await start_builder(settings_in(root))
    await harness.env.snapshotter.create_snapshot("first", [])
    await harness.env.snapshotter.commit("first", layer)
    await harness.env.snapshotter.create_snapshot("second", [layer])
    await harness.stop()

    harness = await start_builder(settings_in(root))
    try:
        assert (find_leaks(harness), harness.env.images.snapshotter.layers()) == ({}, set())
    finally:
        await harness.destroy()


async def test_daemon_shutdown_cancels_running_builds(root: Path) -> None:
    harness = await start_builder(settings_in(root))
    await harness.load_busybox()
    build_task = asyncio.create_task(harness.solve(harness.new_stage().run("echo up; sleep 1000")))
    async with asyncio.timeout(60):
        while "up" not in harness.output():  # noqa: ASYNC110 - there is no event to wait for
            await asyncio.sleep(0.01)

    await harness.destroy()

    with pytest.raises(asyncio.CancelledError):
        await build_task
    assert find_leaks(harness) == {}


async def test_build_cancelled_at_any_point_leaks_nothing(tmp_path: Path) -> None:
    """The points are event loop iterations, spaced more closely at the start."""
    async with running_builder() as harness:
        harness.client.folders["context"] = tmp_path
        harness.client.secrets["s"] = b"secret"
        (tmp_path / "f").write_text("f")
        for number in range(40):
            mounts = "--mount=type=secret,id=s --mount=type=cache,target=/c"
            lines = f"COPY f /{number}\nRUN {mounts} echo {number}; sleep 0.01"
            build_task = asyncio.create_task(harness.build(f"FROM busybox\n{lines}"))
            for _ in range(8 * number**2):
                await asyncio.sleep(0)

            await cancel(build_task)

            await wait_for_cleanup(harness)
        assert (await harness.build(f"FROM busybox\nRUN {mounts} echo all is well")).id


async def test_step_timeout_kills_the_command() -> None:
    async with running_builder(builder=BuilderSettings(step_timeout_s=1)) as harness:
        with pytest.raises(
            DockerfileError, match="ran longer than the daemon's limit of 1 seconds"
        ):
            await harness.solve(harness.new_stage().run("sleep 1000"))

        assert find_leaks(harness) == {}


async def test_build_timeout_fails_the_build() -> None:
    async with running_builder(builder=BuilderSettings(build_timeout_s=1)) as harness:
        with pytest.raises(
            Expired, match="the build ran longer than the daemon's limit of 1 seconds"
        ):
            await harness.solve(
                harness.new_stage("a").run("sleep 1000"), harness.new_stage("b").run("sleep 1001")
            )

        await wait_for_cleanup(harness)


@asynccontextmanager
async def small_disk_builder() -> AsyncIterator[BuildHarness]:
    """Yield a builder whose data root has 32 MiB."""
    with tempfile.TemporaryDirectory(prefix="skep-build-") as directory:
        root = Path(directory)
        (root / "data").mkdir()
        assert run("mount", "-t", "tmpfs", "-o", "size=32m", "small", root / "data").returncode == 0
        harness = await start_builder(settings_in(root))
        try:
            await harness.load_busybox()
            yield harness
        finally:
            await harness.destroy()
            run("umount", root / "data")


async def test_full_disk_fails_the_build_and_leaks_nothing(tmp_path: Path) -> None:
    async with small_disk_builder() as harness:
        harness.client.folders["context"] = tmp_path
        (tmp_path / "big").write_bytes(bytes(40 << 20))
        fill = "FROM busybox\nRUN dd if=/dev/urandom of=/big bs=1M count={}"

        with pytest.raises(DockerfileError, match="exit code: 1"):
            await harness.build(fill.format(40))
        with pytest.raises(DockerfileError, match="no space left on device"):
            await harness.build("FROM busybox\nCOPY big /")
        with pytest.raises(Exception, match="no space left on device"):
            await harness.build(fill.format(14))  # its layer fits, the image's tar does not

        leaks = find_leaks(harness)
        leaks.pop("mounts")  # the small disk itself
        assert leaks == {}
        assert (await harness.build("FROM busybox\nRUN echo a > /a")).id


async def test_userns_remap_maps_file_owners(tmp_path: Path) -> None:
    """Files have host ids on disk and container ids in the image."""
    id_map = IdMap(((0, 400_000, 65_536),))
    async with running_builder(userns_remap="x", id_maps=IdMaps(id_map, id_map)) as harness:
        harness.client.folders["context"] = tmp_path
        (tmp_path / "f").write_text("f")
        lines = (
            "COPY f /f\nCOPY --chown=www f /g\nRUN touch /h; chown 7:8 /h; stat -c '%n %u:%g' /?"
        )

        image = await harness.build(f"FROM busybox\n{lines}\nUSER www\nWORKDIR /w\nRUN id -u")

        assert harness.output() == "/f 0:0\n/g 33:33\n/h 7:8\n33\n"
        layer = harness.env.snapshotter.layer_path(image.chain_ids[3])
        assert (layer / "h").stat().st_uid == 400_007
        assert find_leaks(harness) == {}
