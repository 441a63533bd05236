"""The registry client against loopback servers: tokens, redirects, retries, hostile responses."""

from __future__ import annotations

import hashlib
import json
from collections.abc import AsyncIterator
from pathlib import Path
from urllib.parse import unquote

import pytest
import pytest_asyncio
from aiohttp import web

from engine.settings import LiveSettings, Settings
from skep.api.errors import Forbidden, InvalidArgument, NotFound, SkepError, Unsupported
from skep.api.references import Reference, parse_normalized
from skep.api.types.registry import AuthConfig
from skep.registry.client import HttpRegistry
from skep.registry.core.errors import LoginFailed, RegistryRefused, TooManyRequests
from skep.registry.core.manifest import Descriptor
from skep.registry.port import Registry
from tests.fakes.token_server import TokenRegistry, serve_tokens
from tests.integration.node.registry import digest_of
from tests.support.ports import free_port

ANN = AuthConfig(username="ann", password="pw")
MANIFEST = b'{"schemaVersion":2}'


@pytest_asyncio.fixture
async def client() -> AsyncIterator[Registry]:
    """Yield a client that makes at most two attempts."""
    registry = HttpRegistry(LiveSettings(Settings(max_download_attempts=2)))
    yield registry
    await registry.close()


@pytest_asyncio.fixture
async def server() -> AsyncIterator[TokenRegistry]:
    """Yield a registry that issues tokens to the user ann."""
    async with serve_tokens("ann", "pw") as registry:
        registry.responses = {"/v2/x/manifests/latest": MANIFEST, "/v2/": b"{}"}
        yield registry


def image(server: TokenRegistry) -> Reference:
    """Return the reference of the image x in this registry."""
    return parse_normalized(f"{server.host}/x:latest")


async def test_token_is_cached(client: Registry, server: TokenRegistry) -> None:
    """The first manifest takes three requests, the second only one."""
    first = await client.manifest(image(server), ANN)
    await client.manifest(image(server), ANN)

    assert first.document == MANIFEST
    assert digest_of(MANIFEST) == first.digest
    tokens = [path for path, _ in server.requests if path.startswith("/token")]
    assert tokens == ["/token?account=ann&scope=repository%3Ax%3Apull&service=test"]
    assert len(server.requests) == 4


async def test_unchanged_tag_is_resolved_without_pull_quota(client, server):
    await client.resolve(image(server), ANN)
    server.has_quota = False

    assert (await client.resolve(image(server), ANN)).document == MANIFEST
    server.has_quota = True
    with pytest.raises(RegistryRefused, match="unauthorized"):
        await client.resolve(image(server), None)


async def test_changed_tag_is_never_resolved_to_its_former_manifest(client, server):
    await client.resolve(image(server), ANN)
    server.responses, server.has_quota = {"/v2/x/manifests/latest": b"{}"}, False

    with pytest.raises(TooManyRequests):
        await client.resolve(image(server), ANN)
    server.has_quota = True
    assert (await client.resolve(image(server), ANN)).document == b"{}"


async def test_private_image_hidden_from_anonymous_is_pulled_with_credentials(
    client: Registry, server: TokenRegistry
) -> None:
    """Registries with anonymous access say that private images do not exist."""
    server.hides_private = True
    with pytest.raises(NotFound):
        await client.manifest(image(server), None)

    manifest = await client.manifest(image(server), ANN)

    assert manifest.document == MANIFEST


async def test_a_users_token_is_not_used_for_another(
    client: Registry, server: TokenRegistry
) -> None:
    """It is not used for anonymous requests either."""
    await client.manifest(image(server), ANN)

    for auth in (None, AuthConfig(username="bob", password="pw")):
        with pytest.raises(RegistryRefused, match="incorrect username or password"):
            await client.manifest(image(server), auth)


async def test_an_identity_token_is_exchanged(client: Registry, server: TokenRegistry) -> None:
    """The token from a login is enough for later pulls, through OAuth2."""
    identity = await client.login(AuthConfig("ann", "pw", serveraddress=server.host))

    manifest = await client.manifest(image(server), AuthConfig(identitytoken=identity))

    assert identity == "kept"
    assert manifest.document == MANIFEST


async def test_a_login_that_fails_is_401(client: Registry, server: TokenRegistry) -> None:
    """The Docker CLI prints the message."""
    with pytest.raises(
        LoginFailed, match=r"login attempt to http://.*/v2/ failed with status: 401"
    ):
        await client.login(AuthConfig("ann", "no", serveraddress=server.host))


async def test_a_redirect_gets_no_credentials(
    client: Registry, server: TokenRegistry, tmp_path: Path
) -> None:
    """Storage on another host must not see the token."""
    content = b"blob" * 1000
    blob = Descriptor(digest=digest_of(content), size=len(content))
    async with serve_tokens("", "") as storage:
        storage.responses = {"/elsewhere/blob": content}
        server.responses = {
            f"/v2/x/blobs/{blob.digest}": f"http://{storage.host}/elsewhere/blob?signed=1"
        }

        await client.download(image(server), blob, ANN, tmp_path / "blob", lambda _: None)

        assert storage.requests == [("/elsewhere/blob?signed=1", "")]
    assert content == (tmp_path / "blob").read_bytes()


async def test_blob_size_follows_redirect(client: Registry, server: TokenRegistry) -> None:
    """Registries backed by S3 also redirect HEAD, and the target gets no credentials."""
    async with serve_tokens("", "") as storage:
        storage.responses = {"/elsewhere/blob": b"12345"}
        target = f"http://{storage.host}/elsewhere/blob?signed=1"
        server.responses = {f"/v2/x/blobs/{digest_of(b'12345')}": target}

        size = await client.blob_size(image(server), digest_of(b"12345"), ANN)

        assert storage.requests == [("/elsewhere/blob?signed=1", "")]
    assert size == 5


async def test_refused_cross_repository_mount_returns_nothing(
    client: Registry, server: TokenRegistry
) -> None:
    """The token request has one scope parameter for each repository."""
    server.responses = {}

    assert await client.mount(image(server), digest_of(b""), ["gone", "y"], ANN) == ""

    tokens = [unquote(path) for path, _ in server.requests if path.startswith("/token")]
    assert "&scope=repository:x:pull,push&scope=repository:gone:pull&" in tokens[0]
    assert "&scope=repository:x:pull,push&scope=repository:y:pull&" in tokens[1]


@pytest.mark.parametrize("target", ["file:///etc/passwd", "gopher://x/", "https://"])
async def test_a_redirect_out_of_http_is_refused(
    client: Registry, server: TokenRegistry, target: str
) -> None:
    """A registry chooses the target of its redirects (tests/SECURITY.md)."""
    server.responses = {"/v2/x/manifests/latest": target}

    with pytest.raises(SkepError, match="refusing the registry's redirect"):
        await client.manifest(image(server), ANN)


async def test_redirect_loop_is_stopped(client: Registry, server: TokenRegistry) -> None:
    server.responses = {"/v2/x/manifests/latest": "/v2/x/manifests/latest"}

    with pytest.raises(RegistryRefused, match="stopped after 5 redirects"):
        await client.manifest(image(server), ANN)


async def test_non_http_token_realm_is_refused(client: Registry, server: TokenRegistry) -> None:
    """Credentials go only to an HTTP or HTTPS token server."""
    server.realm = "ftp://a/token"

    with pytest.raises(Forbidden, match="malformed token server"):
        await client.manifest(image(server), ANN)


async def test_a_huge_manifest_is_refused(client: Registry, server: TokenRegistry) -> None:
    """At most 4 MiB are read."""
    server.responses = {"/v2/x/manifests/latest": b" " * ((4 << 20) + 1)}

    with pytest.raises(RegistryRefused, match="image manifest of more than 4194304 bytes"):
        await client.manifest(image(server), ANN)


async def test_a_manifest_of_another_digest_is_refused(
    client: Registry, server: TokenRegistry
) -> None:
    """A registry cannot substitute a manifest requested by digest (tests/SECURITY.md)."""
    digest = digest_of(b"other")
    server.responses = {f"/v2/x/manifests/{digest}": MANIFEST}

    with pytest.raises(InvalidArgument, match="manifest verification failed for digest"):
        await client.manifest(image(server).bare().with_digest(digest), ANN)


async def test_a_blob_longer_than_promised_is_refused(
    client: Registry, server: TokenRegistry, tmp_path: Path
) -> None:
    """A false size must not fill the disk."""
    blob = Descriptor(digest=digest_of(b""), size=10)
    server.responses = {f"/v2/x/blobs/{blob.digest}": b"x" * 1000}

    with pytest.raises(InvalidArgument, match="size mismatch"):
        await client.download(image(server), blob, ANN, tmp_path / "blob", lambda _: None)

    assert (tmp_path / "blob").stat().st_size <= 10


async def test_download_restarts_if_range_is_ignored(
    client: Registry, server: TokenRegistry, tmp_path: Path
) -> None:
    """A server without range support sends the whole blob."""
    content = b"0123456789"
    blob = Descriptor(digest=digest_of(content), size=10)
    (tmp_path / "blob").write_bytes(b"zzz")
    server.responses = {f"/v2/x/blobs/{blob.digest}": content}

    await client.download(image(server), blob, ANN, tmp_path / "blob", lambda _: None)

    assert content == (tmp_path / "blob").read_bytes()


async def test_tags_are_listed(client: Registry, server: TokenRegistry) -> None:
    """`docker pull --all-tags` needs the list."""
    server.responses = {"/v2/x/tags/list": json.dumps({"tags": ["a", "b"]}).encode()}

    assert await client.tags(image(server), ANN) == ["a", "b"]


async def test_tags_are_listed_page_by_page(client: Registry, server: TokenRegistry) -> None:
    """Pages come from the registry, whatever host a link names. A loop ends."""
    path = "/v2/x/tags/list"
    server.responses = {path: b'{"tags":["a","b"]}', f"{path}?last=b": b'{"tags":["c"]}'}
    server.links = {path: "https://inner.invalid/x?last=b", f"{path}?last=b": f"{path}?n=9"}

    assert await client.tags(image(server), ANN) == ["a", "b", "c"]

    paths = [target for target, _ in server.requests if target.startswith(path)]
    assert paths == [path, f"{path}?last=b", f"{path}?n=9"]


async def test_search_uses_v1_api(client: Registry, server: TokenRegistry) -> None:
    """The path is Docker Hub's. A registry without it is reported as unsupported."""
    server.responses = {"/elsewhere": b"", "/v1/search": b'{"results":[{"name":"found"}]}'}
    with pytest.raises(Unsupported, match=r"does not support search \(/v1/search returned 401\)"):
        await client.search(server.host, "q=a&n=25", None)

    server.allows_anonymous = True
    (result,) = await client.search(server.host, "q=a&n=25", None)

    assert result.name == "found"
    assert server.requests[-1][0] == "/v1/search?q=a&n=25"


async def test_manifest_is_verified_with_its_digests_algorithm(
    client: Registry, server: TokenRegistry
) -> None:
    right_digest = f"sha512:{hashlib.sha512(MANIFEST).hexdigest()}"
    wrong_digest = f"sha512:{hashlib.sha512(b'other').hexdigest()}"
    server.responses = {
        f"/v2/x/manifests/{digest}": MANIFEST for digest in (right_digest, wrong_digest)
    }

    manifest = await client.manifest(image(server).bare().with_digest(right_digest), ANN)

    assert (manifest.digest, manifest.document) == (right_digest, MANIFEST)
    with pytest.raises(InvalidArgument, match="manifest verification failed for digest sha512"):
        await client.manifest(image(server).bare().with_digest(wrong_digest), ANN)


async def test_signed_redirect_keeps_its_escapes(client: Registry, server: TokenRegistry) -> None:
    signed = "/elsewhere/a%2Fb?X-Amz-Credential=KEY%2F2026%3A1%2C~%7e&name=a+b%20c"
    blob = Descriptor(digest=digest_of(b"blob"), size=4)
    server.responses = {f"/v2/x/blobs/{blob.digest}": signed, signed: b"blob"}

    assert await client.read_blob(image(server), blob, ANN) == b"blob"


def failure(status: int, retry_after: str = "") -> web.Response:
    """Return an error response in the form that distribution uses."""
    headers = {"Retry-After": retry_after} if retry_after else {}
    return web.json_response({"errors": [{"code": "UNKNOWN"}]}, status=status, headers=headers)


@pytest.mark.parametrize("status", [429, 500, 503])
async def test_temporary_failure_is_retried(
    client: Registry, server: TokenRegistry, tmp_path: Path, status: int
) -> None:
    config, layer = (Descriptor(digest=digest_of(content), size=1) for content in (b"c", b"l"))
    paths = [f"/v2/x/blobs/{blob.digest}" for blob in (config, layer)]
    server.responses = {**server.responses, paths[0]: b"c", paths[1]: b"l"}
    server.failures = {path: [failure(status, "0")] for path in [*paths, "/v2/x/manifests/latest"]}

    assert (await client.manifest(image(server), ANN)).document == MANIFEST
    assert await client.read_blob(image(server), config, ANN) == b"c"
    await client.download(image(server), layer, ANN, tmp_path / "layer", lambda _: None)
    assert (tmp_path / "layer").read_bytes() == b"l"


async def test_token_server_failure_is_retried(client: Registry, server: TokenRegistry) -> None:
    server.failures = {"/token": [failure(503)]}

    assert (await client.manifest(image(server), ANN)).document == MANIFEST


@pytest.mark.parametrize(("status", "retry_after"), [(429, ""), (429, "3600"), (503, "61")])
async def test_pull_quota_and_long_retry_after_are_not_retried(
    client: Registry, server: TokenRegistry, status: int, retry_after: str
) -> None:
    server.failures = {"/v2/x/manifests/latest": [failure(status, retry_after)]}

    with pytest.raises(RegistryRefused):
        await client.manifest(image(server), ANN)


async def test_mirror_404_is_reported_when_docker_hub_is_unreachable(
    server: TokenRegistry, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("HTTPS_PROXY", "https_proxy"):
        monkeypatch.setenv(name, f"http://127.0.0.1:{free_port()}")  # nothing listens there
    server.allows_anonymous = True
    client = HttpRegistry(LiveSettings(Settings(registry_mirrors=(f"http://{server.host}",))))

    with pytest.raises(NotFound, match=r"manifest for busybox:nosuch not found.*proxyconnect"):
        await client.manifest(parse_normalized("busybox:nosuch"), None)
    await client.close()
