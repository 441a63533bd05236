"""The images of scopes, in a real image store and with a real registry."""

from __future__ import annotations

import base64
import gzip
import io
import os
import tarfile
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from pathlib import Path

import pytest
import pytest_asyncio
from aiohttp import web

from engine.images.access.views import (
    check_removable,
    restrict_images,
    restrict_to_container,
    restrict_to_task,
)
from engine.images.distribution import inspect_distribution, login, search
from engine.images.env import ContainerImageRef, ImagesEnv
from engine.images.import_ import ImportSpec, import_image, import_url
from engine.images.list import list_images
from engine.images.load import load
from engine.images.pull import pull
from engine.images.push import push
from engine.images.remove import prune, remove
from engine.images.save import save
from engine.images.store import ImageStore
from engine.images.tag import tag
from engine.usages import sum_layer_sizes
from skep.api.errors import InvalidArgument, NoSuchImage, NotFound, PermissionDenied, SkepError
from skep.api.types.auth.access import AccessPolicy, AccessScope, Entitlement, Grant
from skep.api.types.registry import AuthConfig
from skep.registry.core.manifest import OciPlatform
from tests.fakes.access import build_rights
from tests.integration.node.image_store import EMPTY_STORE, ImageStoreHarness, stream_chunks
from tests.integration.node.images import ImageFile, ImageSpec, docker_archive, make_layer
from tests.integration.node.registry import (
    BINARY,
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
LOGIN = AuthConfig(username="ann", password="secret")
PUBLIC, PRIVATE, OTHER = (make_layer([ImageFile("file", text)]) for text in (b"a", b"b", b"c"))


class Node:
    """An image store under a policy. `ann` has the scope redis, `bob` has shop, `eve` has both."""

    def __init__(self, root: Path) -> None:
        self.harness = ImageStoreHarness(root)
        self.admin = self.harness.env
        self.admin.store.has_policy = lambda: True
        self.set_policy()

    def set_policy(self, *registries: str) -> None:
        images = [f"{registry}/*" for registry in registries]
        grants = [
            ("ann", "redis"),
            ("bob", "shop"),
            ("eve", "redis"),
            ("eve", "shop"),
            ("ops", "*"),
        ]
        self.policy = AccessPolicy(
            Scopes=[AccessScope(Name=name, Images=images) for name in ("redis", "shop")],
            Grants=[
                *(Grant(User=user, Role="deployer", Scope=scope) for user, scope in grants),
                Grant(User="ci", Role="deployer", Scope="shop", Entitlements=[*Entitlement]),
                Grant(User="root", Role="deployer", Scope="*", Entitlements=[*Entitlement]),
            ],
        )

    def view(self, user: str, verb: str = "create") -> ImagesEnv:
        return restrict_images(self.admin, build_rights(self.policy, user), verb)


@pytest_asyncio.fixture
async def node(tmp_path: Path) -> AsyncIterator[Node]:
    node = Node(tmp_path)
    yield node
    await node.admin.transfers.close()
    await node.admin.registry.close()


@pytest.fixture(scope="module")
def registry(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RegistryServer]:
    auth = htpasswd_auth(tmp_path_factory.mktemp("auth"), LOGIN.username, LOGIN.password)
    with run_registry(auth, f"Basic {base64.b64encode(b'ann:secret').decode()}") as server:
        yield server


async def load_archive(env: ImagesEnv, archive: bytes) -> str:
    [loaded] = [loaded async for loaded in load(env, stream_chunks(archive))]
    return loaded.image.id


async def load_image(env: ImagesEnv, layer: bytes, *tags: str) -> str:
    return await load_archive(env, docker_archive([ImageSpec(tags, [layer])]))


def list_tags(env: ImagesEnv) -> list[str]:
    rows = list_images(env, {}, version=(1, 52))
    return sorted(name for row in rows for name in row.RepoTags or ["<none>"])


def rewrite(archive: bytes, old: bytes, new: bytes) -> bytes:
    """Return an archive with other bytes in its members."""
    output = io.BytesIO()
    with (
        tarfile.open(fileobj=io.BytesIO(archive)) as source,
        tarfile.open(fileobj=output, mode="w") as target,
    ):
        for member in filter(tarfile.TarInfo.isfile, source):
            content = source.extractfile(member).read().replace(old, new)
            member.size = len(content)
            target.addfile(member, io.BytesIO(content))
    return output.getvalue()


async def test_scopes_name_hides_a_shared_name_only_from_that_scope(node: Node) -> None:
    shared = await load_image(node.admin, PUBLIC, "redis:latest")

    own = await load_image(node.view("ann"), PRIVATE, "redis:latest")

    envs = node.view("ann"), node.view("bob"), node.admin
    assert [env.store.resolve_id("redis") for env in envs] == [own, shared, shared]
    assert list_tags(node.admin) == [
        "redis:latest",
        "scope.invalid/redis/docker.io/library/redis:latest",
    ]


async def test_image_of_another_scope_is_absent(node: Node) -> None:
    image_id = await load_image(node.view("ann"), PRIVATE, "redis:1")
    bob = node.view("bob")

    for ref in "redis:1", image_id, image_id[7:19], "scope.invalid/redis/docker.io/library/redis:1":
        with pytest.raises(NoSuchImage):
            save(bob, [ref])
        with pytest.raises(NoSuchImage):
            await tag(bob, ref, "shop", "1")
    assert (list_tags(bob), sum_layer_sizes(bob)) == ([], (0, 0))


async def test_owners_survive_a_restart(node: Node) -> None:
    await load_image(node.view("ann"), PRIVATE)
    await load_image(node.admin, PUBLIC, "base:1")

    node.admin = replace(node.admin, store=ImageStore(node.harness.records))
    await node.admin.store.load()

    assert list_tags(node.view("ann")) == ["<none>", "base:1"]
    assert list_tags(node.view("bob")) == ["base:1"]


async def test_short_id_of_a_scopes_image_does_not_shadow_an_administrators_name(
    node: Node,
) -> None:
    image_id = await load_image(node.view("ann"), PRIVATE)

    with pytest.raises(NoSuchImage):
        node.admin.store.resolve(image_id[7:9])
    assert node.admin.store.resolve_id(image_id[7:19]) == image_id
    assert node.view("ann").store.resolve_id(image_id[7:9]) == image_id


@pytest.mark.parametrize("name", ["nginx", "redis", "shop2", "example.com/shop", "shop.io/app"])
async def test_name_outside_the_scope_is_refused_and_leaves_nothing(node: Node, name: str) -> None:
    bob = node.view("bob")

    with pytest.raises(PermissionDenied, match="all-images"):
        await load_image(bob, PRIVATE, "shop:1", f"{name}:1")
    with pytest.raises(PermissionDenied, match="all-images"):
        await import_image(bob, stream_chunks(PRIVATE), ImportSpec(repository=name))
    assert node.harness.on_disk() == EMPTY_STORE
    with pytest.raises(PermissionDenied, match="all-images"):
        await tag(bob, await load_image(bob, PRIVATE), name, "1")


async def test_all_images_in_a_scope_allows_any_name_in_that_scope(node: Node) -> None:
    await load_image(node.view("ci"), PRIVATE, "nginx:1")

    assert [list_tags(node.view(user)) for user in ("ann", "bob")] == [[], ["nginx:1"]]


async def test_all_images_in_the_whole_cluster_shares_images(node: Node) -> None:
    await load_image(node.view("root"), PUBLIC, "nginx:1")

    assert list_tags(node.view("ann")) == ["nginx:1"]


@pytest.mark.parametrize("user", ["eve", "ops"])
async def test_user_of_several_scopes_gives_each_only_its_names(node: Node, user: str) -> None:
    unnamed = await load_image(node.view(user), PRIVATE)
    await load_image(node.view(user), OTHER, "shop-api:1")
    await load_image(node.view("ann"), PUBLIC, "redis:1")

    assert list_tags(node.view(user, "list")) == ["<none>", "redis:1", "shop-api:1"]
    assert list_tags(node.view("bob")) == ["shop-api:1"]
    in_shop = restrict_to_container(node.admin, build_rights(node.policy, user), "shop")
    assert list_tags(in_shop) == ["<none>", "shop-api:1"]
    task = restrict_to_task(node.admin, build_rights(node.policy, user).scopes, "shop")
    assert task.store.find(unnamed) is None


async def test_archive_cannot_claim_a_digest(node: Node) -> None:
    await load_image(node.view("bob"), PRIVATE, "shop:1")
    archive = b"".join([chunk async for chunk in save(node.view("bob"), ["shop:1"])])
    archive = rewrite(archive, b'[{"Config"', b"[{")  # an invalid manifest.json: index.json counts
    archive = rewrite(archive, b"library/shop:1", f"library/shop@sha256:{'1' * 64}".encode())

    with pytest.raises(PermissionDenied, match="only a pull or a push"):
        await load_archive(node.view("bob"), archive)


async def test_archive_cannot_claim_an_unpacked_layer(node: Node) -> None:
    image_id = await load_image(node.view("ann"), PRIVATE, "redis:1")
    before = node.admin.store.find(image_id), node.harness.on_disk()
    archive = rewrite(docker_archive([ImageSpec(["shop:1"], [PRIVATE])]), PRIVATE, OTHER)

    with pytest.raises(InvalidArgument, match="does not have the diff id"):
        await load_archive(node.view("bob"), archive)

    assert (node.admin.store.find(image_id), node.harness.on_disk()) == before
    assert list_tags(node.view("bob")) == []


async def test_loading_a_shared_image_again_keeps_its_blobs(node: Node) -> None:
    image_id = await load_image(node.admin, PUBLIC, "base:1")
    archive = docker_archive([ImageSpec(["shop:1"], [PUBLIC])])

    await load_archive(node.view("bob"), rewrite(archive, PUBLIC, gzip.compress(PUBLIC)))

    assert node.admin.store.resolve(image_id).layer_digests == [digest_of(PUBLIC)]
    assert len(node.harness.on_disk()["blobs"]) == 2


async def test_image_is_deleted_with_its_last_owner(node: Node) -> None:
    await load_image(node.view("ann"), PRIVATE, "redis:1")
    image_id = await load_image(node.view("bob"), PRIVATE, "shop:1")

    await remove(node.view("bob", "delete"), image_id, force=True)

    assert [list_tags(node.view(user)) for user in ("ann", "bob")] == [["redis:1"], []]
    assert [chunk async for chunk in save(node.view("ann"), ["redis:1"])]
    await remove(node.view("ann", "delete"), "redis:1")
    assert node.harness.on_disk() == EMPTY_STORE
    assert await node.harness.records.load("image owner") == {}


async def test_image_stays_for_an_administrators_container(node: Node) -> None:
    image_id = await load_image(node.view("bob"), PRIVATE, "shop:1")
    node.harness.uses.append(ContainerImageRef("c" * 64, image_id, running=True))

    await remove(node.view("bob", "delete"), "shop:1")

    assert [list_tags(env) for env in (node.view("bob"), node.admin)] == [[], ["<none>"]]


async def test_prune_and_removal_spare_shared_images_and_other_scopes(node: Node) -> None:
    shared = await load_image(node.admin, PUBLIC, "shop-base:1")
    await load_image(node.view("ann"), OTHER)
    await load_image(node.view("bob"), PRIVATE, "shop:1")
    await tag(node.view("bob"), "shop-base:1", "shop", "2")

    with pytest.raises(PermissionDenied, match="shared image shop-base:1"):
        check_removable(node.admin, build_rights(node.policy, "bob"), "shop-base:1")
    await prune(node.view("bob", "delete"), {"dangling": ["false"]})

    with pytest.raises(PermissionDenied, match="all-images"):
        check_removable(node.admin, build_rights(node.policy, "bob"), shared)
    assert list_tags(node.admin) == ["<none>", "shop-base:1"]
    assert len(node.harness.on_disk()["layers"]) == 2


@pytest.mark.parametrize("first", ["ann", "admin"])
async def test_private_image_needs_own_credentials_but_no_second_download(
    node: Node, registry: RegistryServer, first: str
) -> None:
    pushed = registry.push("app", "1", [PRIVATE])
    async with run_faulty_proxy(registry.host) as proxy:
        node.set_policy(proxy.host)
        name = f"{proxy.host}/app"
        await pull(node.admin if first == "admin" else node.view(first), name, "1", "", LOGIN)
        bob = node.view("bob")

        for ref in f"{name}:1", f"{name}@{pushed.manifest}", pushed.manifest, pushed.config:
            with pytest.raises(NoSuchImage):
                bob.store.resolve(ref)
        with pytest.raises(SkepError, match="no basic auth credentials"):
            await pull(bob, name, "1", "", None)
        await pull(bob, name, "1", "", LOGIN)

        assert bob.store.resolve_id(f"{name}@{pushed.manifest}") == pushed.config
        assert proxy.requests.count(f"/blobs/{pushed.layers[0]}".encode()) == 1
        await node.admin.registry.close()


async def test_manifest_of_another_repository_cannot_claim_a_stored_blob(
    node: Node, registry: RegistryServer
) -> None:
    registry.push("private", "1", [PRIVATE])
    claimed = registry.push("claim", "1", [PRIVATE], config={"User": "bob"})

    def hide_layer(request: web.Request) -> web.Response | None:
        is_claimed = request.path == f"/v2/claim/blobs/{claimed.layers[0]}"
        return web.Response(status=404) if is_claimed else None

    async with run_intercepting_proxy(registry.host, hide_layer) as host:
        node.set_policy(host)
        await pull(node.view("ann"), f"{host}/private", "1", "", LOGIN)

        with pytest.raises(NotFound):
            await pull(node.view("bob"), f"{host}/claim", "1", "", LOGIN)

    assert list_tags(node.view("bob")) == []
    assert node.harness.on_disk()["partial"] == []


async def test_digest_never_points_to_an_image_that_a_scope_has_loaded(
    node: Node, registry: RegistryServer
) -> None:
    node.set_policy(registry.host)
    images = {
        architecture: registry.push("both", architecture, [PUBLIC], architecture=architecture)
        for architecture in ("amd64", "arm64")
    }
    digest, name = registry.push_index("both", "1", images), f"{registry.host}/both"
    bob = node.view("bob")
    loaded = await load_image(bob, OTHER, f"{name}:1")

    await pull(bob, name, "1", "arm64", LOGIN, keep_other_platforms=True)
    assert bob.store.resolve_id(f"{name}@{digest}") != loaded

    await pull(bob, name, "1", "amd64", LOGIN, keep_other_platforms=True)
    assert set(bob.store.find_index(f"{name}:1").images) == {i.config for i in images.values()}


async def test_pull_of_a_user_with_several_scopes_serves_that_user_in_each(
    node: Node, registry: RegistryServer
) -> None:
    node.set_policy(registry.host)
    image_id, name = registry.push("eve", "1", [PRIVATE]).config, f"{registry.host}/eve:1"

    await pull(node.view("eve"), name, "", "", LOGIN)

    for stack in "redis", "shop":
        images = restrict_to_container(node.admin, build_rights(node.policy, "eve"), stack)
        assert images.store.resolve_id(name) == image_id
    assert [list_tags(node.view(user)) for user in ("ann", "bob")] == [[], []]
    loaded = await load_image(node.view("eve"), OTHER, name)
    assert node.view("eve").store.resolve_id(name) == loaded


async def test_push_sends_the_scopes_own_tag(node: Node, registry: RegistryServer) -> None:
    node.set_policy(registry.host)
    name = f"{registry.host}/pushed:1"
    await load_image(node.view("ann"), OTHER, name)
    image_id = await load_image(node.view("bob"), PRIVATE, name)

    await push(node.view("bob", "export"), name, "", None, LOGIN)

    [pulled] = await pull(node.view("ann"), name, "", "", LOGIN)
    assert pulled.id == image_id


async def test_local_registry_must_be_listed(node: Node, registry: RegistryServer) -> None:
    registry.push("local", "1", [PUBLIC])
    async with run_faulty_proxy(registry.host) as proxy:
        bob, name = node.view("bob"), f"{proxy.host}/local:1"

        for request in (
            pull(bob, name, "", "", LOGIN),
            pull(bob, name.replace("127.0.0.1", "localhost"), "", "", LOGIN),
            push(bob, name, "", None, LOGIN),
            inspect_distribution(bob, name, LOGIN),
            search(bob, f"{proxy.host}/local", 0, {}, LOGIN),
            login(bob, AuthConfig(username="ann", serveraddress=f"http://{proxy.host}/v2/")),
        ):
            with pytest.raises(PermissionDenied, match="daemon-requests"):
                await request

        assert proxy.requests == b""
    assert await pull(node.view("ci"), f"{registry.host}/local:1", "", "", LOGIN)


async def test_local_digest_is_private_and_does_not_open_a_repository(node: Node) -> None:
    ann, bob = node.view("ann"), node.view("bob")
    image_id = await load_image(ann, PRIVATE, "redis:1")
    [name] = list_images(ann, {}, version=(1, 52))[0].RepoDigests

    assert ann.store.resolve_id(name) == image_id
    assert bob.store.list_reusable("docker.io/library/redis") == []
    for ref in (name, name.partition("@")[2]):
        with pytest.raises(NotFound):
            bob.store.resolve(ref)


async def test_scope_removes_a_platform_only_for_itself(
    node: Node, registry: RegistryServer
) -> None:
    node.set_policy(registry.host)
    images = {
        arch: registry.push("rm", arch, [PUBLIC], architecture=arch) for arch in ("amd64", "arm64")
    }
    registry.push_index("rm", "1", images)
    name = f"{registry.host}/rm:1"
    for user in ("ann", "bob"):
        for architecture in images:
            await pull(node.view(user), name, "", architecture, LOGIN)

    await remove(node.view("bob", "delete"), name, platforms=[OciPlatform(architecture="amd64")])

    assert [image.architecture for image in node.view("bob").store.all()] == ["arm64"]
    assert len(node.view("ann").store.find_index(name).images) == 2


async def test_import_from_a_url_needs_daemon_requests(
    node: Node, registry: RegistryServer
) -> None:
    digest = registry.push_blob("rootfs", PUBLIC)
    async with run_faulty_proxy(registry.host) as proxy:
        node.set_policy(proxy.host)
        url = f"http://ann:secret@{proxy.host}/v2/rootfs/blobs/{digest}"
        for user in ("bob", "ops"):
            with pytest.raises(PermissionDenied, match="daemon-requests"):
                await import_url(node.view(user), url, ImportSpec())
        assert proxy.requests == b""

        await import_url(node.view("ci"), url, ImportSpec("shop"))

    assert (list_tags(node.view("bob")), list_tags(node.view("ann"))) == (["shop:latest"], [])
