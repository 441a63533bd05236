"""Several versions of `docker build` against the BuildKit routes, with a fake builder."""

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

from engine.builder.requests import Export
from engine.routes import buildkit
from skep.api.access.control import ALLOW_ALL
from skep.api.http.app import Api
from skep.api.http.bodies import BufferedResponse
from skep.api.http.routing import Router
from tests.api.served import Client, serve
from tests.fakes.builder import DIGEST, FakeBuilder
from tests.support.docker_plugins import CONFIGS, needs_plugins

pytestmark = [
    needs_plugins,
    pytest.mark.skipif(shutil.which("docker") is None, reason="needs docker"),
]
_VERSION = b'{"Version":"0","ApiVersion":"1.47","MinAPIVersion":"1.24","Os":"linux","Arch":"amd64"}'


@dataclass
class DockerBuildHarness:
    """The BuildKit routes, a client for them, and a build context."""

    builder: FakeBuilder
    client: Client
    config: Path
    context: Path

    async def start(self, *arguments: str) -> asyncio.subprocess.Process:
        """Start a docker command in the context directory."""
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
        """Run a docker command; return its exit code and its combined output."""
        process = await self.start(*arguments)
        output, _ = await process.communicate()
        return process.returncode, output.decode()

    def write(self, dockerfile: str) -> None:
        """Write the Dockerfile."""
        (self.context / "Dockerfile").write_text(dockerfile)


@pytest.fixture(params=CONFIGS, ids=lambda path: path.name)
async def harness(
    request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[DockerBuildHarness]:
    """Serve the routes, once for each version of the client."""
    builder, app = FakeBuilder(tmp_path / "folders"), Api(ALLOW_ALL)
    app.state.build_server = builder.create_server(monkeypatch)
    app.include_router(buildkit.router)
    app.include_router(router)
    context = tmp_path / "context"
    context.mkdir()
    async with serve(app, tmp_path / "daemon.sock") as client:
        yield DockerBuildHarness(builder, client, request.param, context)


router = Router()


@router.route(("GET", "HEAD"), "/_ping")
async def _ping(request: Request) -> Response:
    return BufferedResponse(200, [(b"builder-version", b"2")], b"")


@router.get("/version")
async def _version(request: Request) -> Response:
    return BufferedResponse(200, [(b"content-type", b"application/json")], _VERSION)


async def test_worker_is_listed(harness: DockerBuildHarness) -> None:
    _, output = await harness.docker("buildx", "ls")

    assert "running" in output
    assert "linux/amd64" in output


async def test_build_gets_the_context_and_prints_the_id(harness: DockerBuildHarness) -> None:
    harness.write("COPY . /\n")
    (harness.context / "sub").mkdir()
    (harness.context / "sub/file").write_text("text")

    code, output = await harness.docker("build", "-q", "-t", "a:1", "--build-arg", "V=2", ".")

    assert (code, output) == (0, f"{DIGEST}\n")
    assert harness.builder.contexts == [{"Dockerfile": b"COPY . /\n", "sub/file": b"text"}]
    assert harness.builder.requests[-1].options.build_args == {"V": "2"}
    assert harness.builder.exports == [Export(kind="moby", attributes={"name": "a:1"})]


async def test_progress_is_shown(harness: DockerBuildHarness) -> None:
    harness.write("RUN echo seen\n")

    _, output = await harness.docker("build", "--progress=plain", ".")

    assert "[1] RUN echo seen" in output
    assert "echo seen\n" in output.partition("DONE")[0]


async def test_failure_shows_the_dockerfile_lines(harness: DockerBuildHarness) -> None:
    harness.write("RUN true\nRUN false\n")

    code, output = await harness.docker("build", "--progress=plain", ".")

    assert code == 1
    assert ">>> RUN false" in output
    assert "exit code: 1" in output


async def test_missing_dockerfile_is_reported(harness: DockerBuildHarness) -> None:
    code, output = await harness.docker("build", "--progress=plain", "-f", "Other", ".")

    assert code == 1
    assert "Other" in output


async def test_interrupted_client_cancels_the_build(harness: DockerBuildHarness) -> None:
    harness.write("RUN sleep\n")
    process = await harness.start("build", "--progress=plain", ".")
    await harness.builder.is_sleeping.wait()

    process.send_signal(signal.SIGINT)
    output, _ = await process.communicate()

    assert process.returncode != 0
    assert "CANCELED" in output.decode()


async def test_killed_client_cancels_the_build(harness: DockerBuildHarness) -> None:
    harness.write("RUN sleep\n")
    process = await harness.start("build", "--progress=plain", ".")
    await harness.builder.is_sleeping.wait()

    process.kill()

    await harness.builder.was_cancelled.wait()
    await process.communicate()


async def test_result_is_released_when_the_client_disconnects(harness: DockerBuildHarness) -> None:
    harness.write("RUN true\n")

    await harness.docker("build", ".")

    await harness.builder.was_released.wait()


async def test_bake_uses_one_target_as_context_of_another(harness: DockerBuildHarness) -> None:
    harness.write("RUN true\n")
    (harness.context / "docker-bake.hcl").write_text(
        'target "p" {}\ntarget "q" { contexts = { base = "target:p" } }\n'
    )

    code, output = await harness.docker("buildx", "bake", "--progress=plain", "p", "q")

    assert code == 0, output
    (second,) = [request for request in harness.builder.requests if request.inputs]
    (key,) = second.inputs
    assert second.options.named_contexts == {"base": f"input:{key}"}


async def test_cache_is_listed_and_pruned(harness: DockerBuildHarness) -> None:
    _, listing = await harness.docker("buildx", "du")
    _, pruned = await harness.docker("builder", "prune", "-af")
    _, after = await harness.docker("buildx", "du")

    assert "5MB" in listing
    assert "5MB" in pruned
    assert "layer" not in after


async def test_history_lists_exports_and_removes_finished_builds(
    harness: DockerBuildHarness,
) -> None:
    harness.write("RUN echo seen\nRUN false\n")
    await harness.docker("build", ".")
    _, listing = await harness.docker("buildx", "history", "ls")
    if "unknown command" in listing or "Usage:  docker buildx" in listing:
        pytest.skip("this buildx knows no history")

    _, logs = await harness.docker("buildx", "history", "logs", "--progress=plain")
    _, inspected = await harness.docker("buildx", "history", "inspect")
    await harness.docker("buildx", "history", "export", "-o", str(harness.context / "build.tar.gz"))
    await harness.docker("buildx", "history", "rm", "--all")
    _, after = await harness.docker("buildx", "history", "ls")

    assert "Error" in listing
    assert "echo seen" in logs
    assert "exit code: 1" in inspected
    assert "Error" not in after
    with tarfile.open(harness.context / "build.tar.gz") as bundle:
        blobs = [bundle.extractfile(member) for member in bundle if member.isfile()]
        assert any(b"echo seen" in blob.read() for blob in blobs if blob)
