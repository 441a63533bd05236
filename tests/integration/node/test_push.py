"""Pushes from the real image store to a real registry."""

from __future__ import annotations

import asyncio
import base64
import gzip
import json
import os
import shutil
import urllib.request
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from aiohttp import web

from engine.images.remove import remove
from engine.images.tag import tag
from engine.routes.images import stream_pull, stream_push
from skep.api.errors import InvalidArgument
from skep.api.types.registry import AuthConfig
from skep.registry.core.manifest import OciPlatform
from tests.integration.node.image_store import ImageStoreHarness, decode_lines
from tests.integration.node.images import (
    ImageFile,
    ImageSpec,
    busybox_archive,
    docker_archive,
    make_layer,
)
from tests.integration.node.node import Node
from tests.integration.node.registry import (
    BINARY,
    DOCKER_MANIFEST,
    RegistryServer,
    digest_of,
    htpasswd_auth,
    run_faulty_proxy,
    run_intercepting_proxy,
    run_registry,
)

pytestmark = [
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root"),
    pytest.mark.skipif(BINARY is None, reason="needs docker-registry"),
]
BIG = make_layer([ImageFile("big", os.urandom(24 << 20))])


@pytest_asyncio.fixture
async def images(tmp_path: Path) -> AsyncIterator[ImageStoreHarness]:
    """Yield an image store with busybox in it."""
    store = ImageStoreHarness(tmp_path)
    await store.load(busybox_archive())
    yield store
    await store.env.uploads.close()
    await store.env.transfers.close()
    await store.env.registry.close()


async def run_push(
    images: ImageStoreHarness, name: str, tag_name: str = "", auth: AuthConfig | None = None
) -> list[dict[str, Any]]:
    """Push, and return all lines decoded."""
    lines = await stream_push(images.env, name, tag_name, None, auth)
    return decode_lines(b"".join([line async for line in lines]))


async def run_pull(images: ImageStoreHarness, name: str, auth: AuthConfig | None = None) -> None:
    """Pull a tagged image, and fail with the registry's error."""
    repository, _, tag_name = name.rpartition(":")
    stream = await stream_pull(images.env, repository, tag_name, "", auth)
    last = decode_lines(b"".join([line async for line in stream]))[-1]
    assert "error" not in last, last


def layer_statuses(lines: list[dict[str, Any]]) -> set[str]:
    """Return the layer statuses, without progress bar updates."""
    return {line["status"] for line in lines if "id" in line and line["status"] != "Pushing"}


def fetch_manifest(server: RegistryServer, name: str, reference: str) -> tuple[dict[str, Any], str]:
    """Return a manifest that the registry has, and its media type."""
    request = urllib.request.Request(
        f"http://{server.host}/v2/{name}/manifests/{reference}",
        headers={"Accept": f"{DOCKER_MANIFEST}, application/vnd.oci.image.manifest.v1+json"},
    )
    with urllib.request.urlopen(request, timeout=10) as response:
        return json.load(response), response.headers["Content-Type"]


async def test_pushed_image_can_be_pulled_back_unchanged(
    images: ImageStoreHarness, registry: RegistryServer
) -> None:
    """The messages are Docker's, and the image gets a digest in that repository."""
    name = f"{registry.host}/p/back"
    image_id = images.env.store.resolve("busybox").id
    await tag(images.env, "busybox", name, "v1")

    lines = await run_push(images, name, "v1")

    assert lines[0] == {"status": f"The push refers to repository [{name}]"}
    assert layer_statuses(lines) == {"Preparing", "Pushed"}
    document, media_type = fetch_manifest(registry, "p/back", "v1")
    aux = lines[-1]["aux"]
    assert lines[-2]["status"] == f"v1: digest: {aux['Digest']} size: {aux['Size']}"
    assert DOCKER_MANIFEST == media_type == document["mediaType"]
    assert f"{name}@{aux['Digest']}" in images.env.store.references(image_id)
    assert images.actions()[-1] == "push"
    await remove(images.env, image_id, force=True)
    await run_pull(images, f"{name}:v1")
    assert image_id == images.env.store.resolve(f"{name}:v1").id


async def test_uncompressed_layers_are_gzipped_during_the_push(
    images: ImageStoreHarness, registry: RegistryServer
) -> None:
    """The blob is one ordinary gzip member that contains the layer."""
    name = f"{registry.host}/p/packed"
    await tag(images.env, "busybox", name, "latest")
    stored = images.env.store.resolve("busybox").layer_digests[0]

    await run_push(images, name, "latest")

    layer = fetch_manifest(registry, "p/packed", "latest")[0]["layers"][0]
    compressed = registry.blob_file(layer["digest"]).read_bytes()
    assert layer["size"] == len(compressed) < images.env.blobs.size(stored)
    assert stored == digest_of(gzip.decompress(compressed))


async def test_second_push_sends_nothing(
    images: ImageStoreHarness, registry: RegistryServer
) -> None:
    """The same holds even after a restart, and the manifest is the same."""
    name = f"{registry.host}/p/again"
    await tag(images.env, "busybox", name, "latest")
    first = await run_push(images, name, "latest")
    await images.env.store.load()

    second = await run_push(images, name, "latest")

    assert layer_statuses(second) == {"Preparing", "Layer already exists"}
    assert first[-1] == second[-1]


async def test_layers_are_mounted_from_another_repository(
    images: ImageStoreHarness, registry: RegistryServer
) -> None:
    """The engine knows that another repository of the same registry has them."""
    for repository in ("p/origin", "p/mounted"):
        await tag(images.env, "busybox", f"{registry.host}/{repository}", "latest")
    await run_push(images, f"{registry.host}/p/origin", "latest")

    async with run_faulty_proxy(registry.host):
        lines = await run_push(images, f"{registry.host}/p/mounted", "latest")

    assert layer_statuses(lines) == {"Preparing", "Mounted from p/origin"}


async def test_push_handles_redirected_head_requests_and_refused_mounts(
    images: ImageStoreHarness, registry: RegistryServer
) -> None:
    """A registry backed by S3 does this when the base image belongs to another team."""

    def intercept(request: web.Request) -> web.Response | None:
        if request.method == "HEAD" and "/blobs/" in request.path:
            target = f"http://{registry.host}{request.path}"
            return web.Response(status=307, headers={"Location": target})
        return web.Response(status=403) if "mount" in request.query else None

    async with run_intercepting_proxy(registry.host, intercept) as host:
        for repository in ("p/base", "p/child"):
            await tag(images.env, "busybox", f"{host}/{repository}", "latest")
        await run_push(images, f"{host}/p/base", "latest")

        first = await run_push(images, f"{host}/p/child", "latest")
        second = await run_push(images, f"{host}/p/child", "latest")

    assert layer_statuses(first) == {"Preparing", "Pushed"}
    assert layer_statuses(second) == {"Preparing", "Layer already exists"}
    assert "aux" in second[-1]


async def test_pulled_image_is_pushed_with_its_original_manifest(
    images: ImageStoreHarness, registry: RegistryServer
) -> None:
    """The manifest is byte for byte the same, so the digest is too."""
    pushed = registry.push("p/came", "latest", [make_layer([ImageFile("f", b"x")])])
    await run_pull(images, f"{registry.host}/p/came:latest")
    await tag(images.env, f"{registry.host}/p/came", f"{registry.host}/p/gone", "latest")

    lines = await run_push(images, f"{registry.host}/p/gone", "latest")

    assert pushed.manifest == lines[-1]["aux"]["Digest"]


async def test_empty_tag_pushes_all_tags(
    images: ImageStoreHarness, registry: RegistryServer
) -> None:
    """`docker push -a` sends this request."""
    name = f"{registry.host}/p/all"
    for tag_name in ("one", "two"):
        await tag(images.env, "busybox", name, tag_name)

    lines = await run_push(images, name)

    assert [line["aux"]["Tag"] for line in lines if "aux" in line] == ["one", "two"]
    assert fetch_manifest(registry, "p/all", "one") == fetch_manifest(registry, "p/all", "two")


async def test_push_errors_use_the_docker_messages(
    images: ImageStoreHarness, registry: RegistryServer
) -> None:
    """The error is the last line, so the client never hangs."""
    name = f"{registry.host}/p/none"
    nowhere = "127.0.0.1:1/x"
    await tag(images.env, "busybox", nowhere, "latest")
    await tag(images.env, "busybox", name, "here")

    assert f"An image does not exist locally with the tag: {registry.host}/p/no" == (
        await run_push(images, f"{registry.host}/p/no", "x")
    )[-1]["error"]  # fmt: skip
    assert (await run_push(images, name, "x"))[-1]["error"] == f"tag does not exist: {name}:x"
    refused = (await run_push(images, nowhere, "latest"))[-1]["error"]
    assert "dial tcp 127.0.0.1:1: connect: connection refused" in refused
    with pytest.raises(InvalidArgument, match="cannot push a digest reference"):
        await stream_push(images.env, f"{name}@sha256:{'a' * 64}", "", None, None)


async def test_push_with_a_mismatched_platform_is_refused(
    images: ImageStoreHarness, registry: RegistryServer
) -> None:
    """Since API 1.46, `platform` selects among the local images."""
    await tag(images.env, "busybox", f"{registry.host}/p/arm", "latest")
    platform = OciPlatform(os="linux", architecture="arm64")

    stream = await stream_push(images.env, f"{registry.host}/p/arm", "latest", platform, None)
    lines = decode_lines(b"".join([line async for line in stream]))

    assert "wanted linux/arm64, actual: linux/amd64" in lines[-1]["error"]


async def test_push_to_a_private_registry_needs_valid_credentials(
    images: ImageStoreHarness, tmp_path: Path
) -> None:
    if shutil.which("htpasswd") is None:
        pytest.skip("needs htpasswd")
    header = "Basic " + base64.b64encode(b"ann:pw").decode()
    with run_registry(htpasswd_auth(tmp_path, "ann", "pw"), header) as server:
        name = f"{server.host}/private"
        await tag(images.env, "busybox", name, "latest")

        none = await run_push(images, name, "latest")
        wrong = await run_push(images, name, "latest", AuthConfig(username="ann", password="x"))
        right = await run_push(images, name, "latest", AuthConfig(username="ann", password="pw"))

    assert none[-1]["error"] == "no basic auth credentials"
    assert wrong[-1]["error"] == "unauthorized: authentication required"
    assert right[-1]["aux"]["Tag"] == "latest"


async def test_broken_upload_is_retried(
    images: ImageStoreHarness, registry: RegistryServer
) -> None:
    """The retry starts a new upload session from the beginning of the layer."""
    async with run_faulty_proxy(registry.host) as proxy:
        proxy.cut_after, proxy.cuts = 700, 1
        name = f"{proxy.host}/p/broken"
        await tag(images.env, "busybox", name, "latest")

        lines = await run_push(images, name, "latest")

    assert "aux" in lines[-1]


async def test_client_disconnect_cancels_the_push(
    images: ImageStoreHarness, registry: RegistryServer
) -> None:
    """No local state is left behind, and a later push succeeds."""
    await images.load(docker_archive([ImageSpec([f"{registry.host}/p/gone2:latest"], [BIG])]))
    before = images.on_disk()
    stream = await stream_push(images.env, f"{registry.host}/p/gone2", "latest", None, None)
    async for part in stream:
        if b"Pushing" in part and b'"current"' in part:
            break
    await stream.aclose()  # type: ignore[attr-defined]  # it is a generator

    assert before == images.on_disk()
    assert "aux" in (await run_push(images, f"{registry.host}/p/gone2", "latest"))[-1]


async def test_concurrent_pushes_upload_a_layer_once(
    images: ImageStoreHarness, registry: RegistryServer
) -> None:
    async with run_faulty_proxy(registry.host) as proxy:
        name = f"{proxy.host}/p/twice"
        await images.load(docker_archive([ImageSpec([f"{name}:a", f"{name}:b"], [BIG])]))

        pushes = await asyncio.gather(run_push(images, name, "a"), run_push(images, name, "b"))

        patches = proxy.requests.count(b"PATCH /v2/p/twice/blobs/uploads/")
    assert all("aux" in lines[-1] for lines in pushes)
    assert patches <= 3  # the layer, and the small configuration from each


def test_cli_pushes_and_pulls(daemon: Node, registry: RegistryServer) -> None:
    """The CLI prints Docker's messages, and the printed digest can be pulled."""
    name = f"{registry.host}/p/typed"
    daemon.docker("tag", "busybox", f"{name}:one")
    daemon.docker("tag", "busybox", f"{name}:two")

    pushed = daemon.docker("push", "-a", name).stdout
    digest = pushed.split("one: digest: ")[1].split()[0]
    daemon.docker("rmi", f"{name}:one", f"{name}:two")
    pulled = daemon.docker("pull", f"{name}@{digest}").stdout
    missing = daemon.docker("push", f"{name}:three", check=False)

    assert f"The push refers to repository [{name}]" in pushed
    assert "two: digest: " + digest in pushed
    assert f"Digest: {digest}" in pulled
    assert "tag does not exist: " in missing.stderr
    assert missing.returncode == 1
    daemon.docker("rmi", f"{name}@{digest}")
