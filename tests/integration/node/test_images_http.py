"""The image routes over a socket: status codes, bodies, streams, and names with slashes."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import quote

import pytest

from engine.routes.images import router
from skep.api.access.control import ALLOW_ALL
from skep.api.http.app import Api
from tests.api.served import Client, serve
from tests.integration.node.image_store import EMPTY_STORE, ImageStoreHarness, decode_lines
from tests.integration.node.images import ImageFile, ImageSpec, docker_archive, make_layer

ARCHIVE = docker_archive(
    [ImageSpec(["registry.example:5000/team/app:1"], [make_layer([ImageFile("f", b"x")])])]
)
NAME = "registry.example:5000/team/app:1"


@pytest.fixture
async def client(images: ImageStoreHarness, tmp_path: Path) -> AsyncIterator[Client]:
    """Yield a client of the image routes on that store."""
    app = Api(ALLOW_ALL)
    app.state.images_env = images.env
    # A pull reports the verdict of the trust policy, and a prune reads the compatibility level.
    app.state.containers_env = SimpleNamespace(trust=None, settings=images.env.settings)
    app.include_router(router)
    async with serve(app, tmp_path / "s") as api_client:
        yield api_client


async def test_load_list_inspect_tag_save_remove(client: Client, images: ImageStoreHarness) -> None:
    """The image name contains slashes, and is sent both plain and escaped."""
    loaded = await client.request("POST", "/v1.56/images/load?quiet=1", ARCHIVE)
    (row,) = (await client.request("GET", "/v1.56/images/json")).json()
    plain = await client.request("GET", f"/v1.56/images/{NAME}/json")
    escaped = await client.request("GET", f"/images/{quote(NAME, safe='')}/json")
    tagged = await client.request("POST", f"/images/{NAME}/tag?repo=other&tag=2")
    saved = await client.request("GET", "/images/other:2/get")
    history = await client.request("GET", f"/images/{NAME}/history")
    other = quote('{"os":"linux","architecture":"arm64"}')
    foreign = await client.request("DELETE", f"/images/{NAME}?platforms={other}")
    conflict = await client.request("DELETE", f"/images/{row['Id']}")
    removed = await client.request("DELETE", f"/images/{row['Id']}?force=1")

    assert decode_lines(loaded.body) == [{"stream": f"Loaded image: {NAME}\n"}]
    assert row["RepoTags"] == [NAME]
    assert plain.json() == escaped.json()
    assert (tagged.status, saved.status, history.status) == (201, 200, 200)
    assert saved.headers["content-type"] == "application/x-tar"
    assert (foreign.status, conflict.status) == (404, 409)
    assert [list(item) for item in removed.json()] == [["Untagged"]] * 2 + [["Deleted"]] * 2
    assert images.on_disk() == EMPTY_STORE


async def test_refused_upload_leaves_nothing(client: Client, images: ImageStoreHarness) -> None:
    """As in Docker, load reports its errors in the stream, and import by the status."""
    load = await client.request("POST", "/images/load", b"rubbish" * 100)
    imported = await client.request("POST", "/images/create?fromSrc=-&repo=a", b"rubbish" * 100)
    change = await client.request("POST", "/images/create?fromSrc=-&changes=RUN%20x", b"")

    assert (load.status, imported.status, change.status) == (200, 400, 400)
    assert [sorted(line) for line in decode_lines(load.body)] == [["error", "errorDetail"]]
    assert change.json() == {"message": "RUN is not a valid change command"}
    assert images.on_disk() == EMPTY_STORE


@pytest.mark.parametrize(
    ("request_line", "reason"),
    [
        ("POST /images/create?fromSrc=http://%25zz", "neither - nor an http address"),
        ("POST /images/create?fromSrc=ftp://x/y.tar", "neither - nor an http address"),
        ("POST /images/create?fromImage=x&tag=1&platform=foobar", "unknown operating system"),
        ("POST /images/create?fromImage=sha256&tag=1", "ambiguous tag"),
        (f"POST /images/{NAME}/tag?repo=sha256&tag=abc", "ambiguous tag"),
        ('POST /images/prune?filters={"until":["1h","2h"]}', "more than one until filter"),
        ("GET /images/json?identity=1", "identity requires manifests"),
    ],
)
async def test_invalid_arguments_get_400_with_a_reason(
    client: Client, request_line: str, reason: str
) -> None:
    """They are rejected even if no image exists that they could apply to."""
    await client.request("POST", "/images/load", ARCHIVE)

    refused = await client.request(*request_line.split())

    assert refused.status == 400
    assert reason in refused.json()["message"]


async def test_unknown_images_and_filters_are_refused(client: Client) -> None:
    """A 404 has the full image name, and an unknown filter gets 400."""
    missing = await client.request("GET", "/images/nosuch/json")
    save = await client.request("GET", "/images/get?names=nosuch")
    bad = await client.request("GET", '/images/json?filters={"nosuch":["x"]}')
    upper = await client.request("POST", "/images/nosuch/tag?repo=UPPER")

    assert (missing.status, save.status, bad.status, upper.status) == (404, 404, 400, 404)
    assert missing.json() == {"message": "No such image: nosuch:latest"}
    assert bad.json() == {"message": "invalid filter 'nosuch'"}


async def test_list_accepts_several_until_filters(client: Client) -> None:
    filters = quote('{"until":["1h","2h"]}')

    assert (await client.request("GET", f"/images/json?filters={filters}")).json() == []
