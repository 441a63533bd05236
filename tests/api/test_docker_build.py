"""`docker build` of several versions against the routes, with a builder that makes nothing."""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
import tarfile
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from fastapi import Request
from starlette.responses import Response

from api.http.app import Api
from api.http.bodies import Whole
from engine.builder.requests import Export
from engine.routes import buildkit
from tests.api.served import Client, serve
from tests.docker_plugins import CONFIGS, needs_plugins
from tests.fakes.builder import DIGEST, FakeBuilder

pytestmark = [
    needs_plugins,
    pytest.mark.skipif(shutil.which("docker") is None, reason="needs docker"),
]
_VERSION = b'{"Version":"0","ApiVersion":"1.47","MinAPIVersion":"1.24","Os":"linux","Arch":"amd64"}'


@dataclass
class Bed:
    """A daemon's build routes, a client for them, and a folder to build."""

    builder: FakeBuilder
    client: Client
    config: Path
    context: Path

    async def start(self, *arguments: str) -> asyncio.subprocess.Process:
        """Start a docker command in the folder."""
        return await asyncio.create_subprocess_exec(
            "docker", *arguments,
            cwd=self.context,
            env={
                **os.environ,
                "DOCKER_HOST": f"unix://{self.client.path}",
                "DOCKER_CONFIG": str(self.config),
                "BUILDX_CONFIG": str(self.client.path.parent / "buildx"),
            },
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
        )  # fmt: skip

    async def docker(self, *arguments: str) -> tuple[int | None, str]:
        """Run a docker command; return its exit code and all that it printed."""
        process = await self.start(*arguments)
        printed, _ = await process.communicate()
        return process.returncode, printed.decode()

    def write(self, dockerfile: str) -> None:
        """Write the Dockerfile."""
        (self.context / "Dockerfile").write_text(dockerfile)


@pytest.fixture(params=CONFIGS, ids=lambda path: path.name)
async def bed(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[Bed]:
    """Lend the routes, for each version of the client."""
    builder, app = FakeBuilder(tmp_path / "folders"), Api()
    app.state.build_server = builder.create_server(monkeypatch)
    app.include_router(buildkit.router)
    app.add_route("/_ping", _ping, methods=["GET", "HEAD"])
    app.add_route("/version", _version)
    context = tmp_path / "context"
    context.mkdir()
    async with serve(app, tmp_path / "daemon.sock") as client:
        yield Bed(builder, client, request.param, context)


async def _ping(request: Request) -> Response:
    return Whole(200, b"Builder-Version: 2\r\nContent-Length: 0\r\n", b"")


async def _version(request: Request) -> Response:
    head = b"Content-Type: application/json\r\nContent-Length: %d\r\n" % len(_VERSION)
    return Whole(200, head, _VERSION)


async def test_worker_is_listed(bed: Bed) -> None:
    _, printed = await bed.docker("buildx", "ls")

    assert "running" in printed
    assert "linux/amd64" in printed


async def test_build_gets_the_context_and_prints_the_id(bed: Bed) -> None:
    bed.write("COPY . /\n")
    (bed.context / "sub").mkdir()
    (bed.context / "sub/file").write_text("text")

    code, printed = await bed.docker("build", "-q", "-t", "a:1", "--build-arg", "V=2", ".")

    assert (0, f"{DIGEST}\n") == (code, printed)
    assert [{"Dockerfile": b"COPY . /\n", "sub/file": b"text"}] == bed.builder.contexts
    assert {"V": "2"} == bed.builder.requests[-1].options.build_args
    assert [Export(kind="moby", attributes={"name": "a:1"})] == bed.builder.exports


async def test_progress_is_shown(bed: Bed) -> None:
    bed.write("RUN echo seen\n")

    _, printed = await bed.docker("build", "--progress=plain", ".")

    assert "[1] RUN echo seen" in printed
    assert "echo seen\n" in printed.partition("DONE")[0]


async def test_failure_shows_the_lines(bed: Bed) -> None:
    bed.write("RUN true\nRUN false\n")

    code, printed = await bed.docker("build", "--progress=plain", ".")

    assert 1 == code
    assert ">>> RUN false" in printed
    assert "exit code: 1" in printed


async def test_missing_dockerfile_is_told(bed: Bed) -> None:
    code, printed = await bed.docker("build", "--progress=plain", "-f", "Other", ".")

    assert 1 == code
    assert "Other" in printed


async def test_interrupted_client_cancels_the_build(bed: Bed) -> None:
    bed.write("RUN sleep\n")
    process = await bed.start("build", "--progress=plain", ".")
    await bed.builder.is_sleeping.wait()

    process.send_signal(signal.SIGINT)
    printed, _ = await process.communicate()

    assert process.returncode != 0
    assert "CANCELED" in printed.decode()


async def test_killed_client_cancels_the_build(bed: Bed) -> None:
    bed.write("RUN sleep\n")
    process = await bed.start("build", "--progress=plain", ".")
    await bed.builder.is_sleeping.wait()

    process.kill()

    await bed.builder.was_cancelled.wait()
    await process.communicate()


async def test_result_is_released_with_the_client(bed: Bed) -> None:
    bed.write("RUN true\n")

    await bed.docker("build", ".")

    await bed.builder.was_released.wait()


async def test_bake_builds_one_target_on_another(bed: Bed) -> None:
    bed.write("RUN true\n")
    (bed.context / "docker-bake.hcl").write_text(
        'target "p" {}\ntarget "q" { contexts = { base = "target:p" } }\n'
    )

    code, printed = await bed.docker("buildx", "bake", "--progress=plain", "p", "q")

    assert 0 == code, printed
    (second,) = [request for request in bed.builder.requests if request.inputs]
    (key,) = second.inputs
    assert {"base": f"input:{key}"} == second.options.named_contexts


async def test_cache_is_listed_and_pruned(bed: Bed) -> None:
    _, listed = await bed.docker("buildx", "du")
    _, pruned = await bed.docker("builder", "prune", "-af")
    _, after = await bed.docker("buildx", "du")

    assert "5MB" in listed
    assert "5MB" in pruned
    assert "layer" not in after


async def test_ended_builds_are_kept(bed: Bed) -> None:
    bed.write("RUN echo seen\nRUN false\n")
    await bed.docker("build", ".")
    _, listed = await bed.docker("buildx", "history", "ls")
    if "unknown command" in listed or "Usage:  docker buildx" in listed:
        pytest.skip("this buildx knows no history")

    _, shown = await bed.docker("buildx", "history", "logs", "--progress=plain")
    _, inspected = await bed.docker("buildx", "history", "inspect")
    await bed.docker("buildx", "history", "export", "-o", str(bed.context / "build.tar.gz"))
    await bed.docker("buildx", "history", "rm", "--all")
    _, after = await bed.docker("buildx", "history", "ls")

    assert "Error" in listed
    assert "echo seen" in shown
    assert "exit code: 1" in inspected
    assert "Error" not in after
    with tarfile.open(bed.context / "build.tar.gz") as bundle:
        blobs = [bundle.extractfile(each) for each in bundle if each.isfile()]
        assert any(b"echo seen" in blob.read() for blob in blobs if blob)
