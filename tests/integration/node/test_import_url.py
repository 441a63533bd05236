"""`docker import URL` against a server that works, fails or sends too much."""

import asyncio
import gzip
import os

import pytest

from engine.images.import_ import ImportSpec, import_url
from skep.api.errors import SkepError
from tests.integration.node.image_store import EMPTY_STORE
from tests.integration.node.images import ImageFile, make_layer
from tests.integration.node.registry import digest_of

TAR = make_layer([ImageFile("file", os.urandom(2000))])
RESPONSES = {
    "tar": b"200 OK\r\n\r\n" + gzip.compress(TAR),
    "moved": b"302 Found\r\nLocation: /tar\r\n\r\n",
    "loop": b"302 Found\r\nLocation: /loop\r\n\r\n",
    "missing": b"404 Not Found\r\n\r\n",
    "cut": b"200 OK\r\nContent-Length: 20000\r\n\r\n" + TAR,
    "large": b"200 OK\r\n\r\n" + TAR * 10,
    "html": b"200 OK\r\n\r\n" + b"<html>" * 200,
    "garbage": b"nonsense\r\n\r\n",
}


@pytest.fixture
async def host():
    async def respond(reader, writer):
        target = (await reader.readuntil(b"\r\n\r\n")).decode().split()[1]
        writer.write(b"HTTP/1.0 " + RESPONSES[target[1:].partition("?")[0]])
        writer.close()

    async with await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        yield f"127.0.0.1:{server.sockets[0].getsockname()[1]}"


async def test_import_follows_a_redirect_and_records_no_credentials(images, host):
    image = await import_url(images.env, f"me:hush@{host}/moved?token=hush", ImportSpec("base"))

    assert (image.diff_ids, image.comment) == (
        [digest_of(TAR)],
        f"Imported from http://{host}/moved",
    )
    assert b"hush" not in images.blobs.read(image.id)


@pytest.mark.parametrize(
    ("path", "reason"),
    [
        ("loop", "10 redirects"),
        ("missing", "404"),
        ("cut", "unexpected EOF"),
        ("large", "larger than 50000"),
        ("html", "tar"),
        ("garbage", "status"),
        ("a b", "invalid source"),
    ],
)
async def test_failed_import_leaves_nothing_and_shows_no_credentials(images, host, path, reason):
    url = f"http://me:hush@{host}/{path}?token=hush"

    with pytest.raises(SkepError, match=reason) as failure:
        await import_url(images.env, url, ImportSpec("base"), max_bytes=50_000)

    assert "hush" not in failure.value.message
    assert images.on_disk() == EMPTY_STORE
