"""A node runs only the signed content, and needs the registry only once for each image."""

import asyncio
import base64
import json
import os
from dataclasses import replace

import msgspec
import pytest

from engine.images.access.views import restrict_to_task
from engine.images.inspect import inspect
from engine.images.pull import pull
from engine.images.push import push
from engine.images.remove import remove
from engine.images.store import ImageStore
from engine.trust.enforcer import TrustEnforcer
from skep.api.access.image_namespaces import add_namespace
from skep.api.access.scopes import ScopeIndex
from skep.api.errors import Internal
from skep.api.types.auth.access import AccessScope
from skep.api.types.registry import AuthConfig
from skep.signatures.core.rules import UntrustedImage
from tests.integration.node.image_store import ImageStoreHarness
from tests.integration.node.images import ImageFile, ImageSpec, docker_archive, make_layer
from tests.integration.node.registry import BINARY, htpasswd_auth, run_registry
from tests.support.signing import Cosign
from tests.support.trust_policies import policy

pytestmark = pytest.mark.skipif(os.geteuid() != 0 or not BINARY, reason="needs root and a registry")

SIGNED, UNSIGNED, ARM = (make_layer([ImageFile("file", text)]) for text in (b"a", b"b", b"c"))


class NoRegistry:
    """Fails the test at any request."""

    def __getattr__(self, name):
        pytest.fail(f"the registry was asked: {name}")


class TrustedNode:
    """An image store with an enforcer. Names are relative to the registry."""

    def __init__(self, root, host, signer):
        self.harness = ImageStoreHarness(root)
        self.env, self.host, self.signer = self.harness.env, host, signer
        self.trust = TrustEnforcer(
            self.env.settings, self.env.clock, self.env.registry, self.harness.records
        )

    async def apply(self, rule="refuse release", signer=None):
        rules = policy({f"{self.host}/*": rule}, [signer or self.signer])
        await self.trust.set_swarm_policy(msgspec.json.encode(rules))

    async def pull(self, name, platform="", auth=None):
        (image,) = await pull(self.env, f"{self.host}/{name}", "", platform, auth)
        return image

    async def load(self, name, layer):
        await self.harness.load(docker_archive([ImageSpec([f"{self.host}/{name}"], [layer])]))

    async def check(self, name, env=None):
        env = env or self.env
        ref = name if name.startswith(("sha256:", "mine")) else f"{self.host}/{name}"
        return await self.trust.check(env, ref, env.store.resolve(ref))

    def scope(self, name):
        scopes = [AccessScope(Name=each, Images=[f"{self.host}/*"]) for each in ("shop", "blog")]
        return restrict_to_task(self.env, ScopeIndex(scopes), name)

    async def restart_without_registry(self):
        self.env = replace(self.env, store=ImageStore(self.harness.records), registry=NoRegistry())
        self.trust = TrustEnforcer(
            self.env.settings, self.env.clock, self.env.registry, self.harness.records
        )
        await self.env.store.load()
        await self.trust.load()


@pytest.fixture(scope="module")
def cosign(tmp_path_factory):
    return Cosign(tmp_path_factory.mktemp("signing"))


@pytest.fixture(scope="module")
def registry(cosign):
    with run_registry() as server:
        signed = server.push("app", "signed", [SIGNED])
        server.push("app", "unsigned", [UNSIGNED])
        platforms = {
            name: server.push("multi", name, [ARM], architecture=name)
            for name in ("amd64", "arm64")
        }
        cosign.sign(f"{server.host}/app@{signed.manifest}")
        cosign.sign(f"{server.host}/multi@{server.push_index('multi', '1', platforms)}")
        yield server


@pytest.fixture
async def node(tmp_path, registry, cosign):
    trusted = TrustedNode(tmp_path, registry.host, cosign.signer())
    await trusted.apply()
    yield trusted
    await trusted.harness.env.registry.close()
    trusted.harness.snapshotter.close()


async def test_unsigned_image_is_refused_by_name_by_id_and_under_another_tag(node):
    image = await node.pull("app:unsigned")
    await node.env.store.tag("docker.io/library/mine:1", image)
    for name in ("app:unsigned", image.id, image.id[:19], "mine:1"):
        with pytest.raises(UntrustedImage, match="no signature was found"):
            await node.check(name)
    assert node.harness.actions().count("untrusted") == 4


async def test_push_of_one_scope_puts_a_shared_image_under_no_rule_for_others(node):
    await node.harness.load(docker_archive([ImageSpec(["mine:1"], [UNSIGNED])]))
    shop, image = node.scope("shop"), node.env.store.resolve("mine:1")
    await shop.store.tag(f"{node.host}/shop/web:1", image)

    await push(shop, f"{node.host}/shop/web", "1", None, None)

    for env in (node.env, node.scope("blog")):
        assert await node.check("mine:1", env) == await node.check(image.id, env) == []
    with pytest.raises(UntrustedImage, match="no signature was found"):
        await node.check("shop/web:1", shop)
    stored_name = add_namespace("shop", f"{node.host}/shop/web:1")
    with pytest.raises(UntrustedImage, match="no signature was found"):
        await node.trust.check(node.env, stored_name, image)


async def test_tag_of_one_scope_chooses_no_lenient_rule_for_others(node):
    image = await node.pull("app:unsigned")
    rules = {f"{node.host}/*": "refuse release", "docker.io/library/shop": "allow-local"}
    await node.trust.set_swarm_policy(msgspec.json.encode(policy(rules, [node.signer])))

    await node.scope("shop").store.tag("docker.io/library/shop:1", image)

    assert await node.check(image.id, node.scope("shop")) == []
    for env in (node.env, node.scope("blog")):
        with pytest.raises(UntrustedImage, match="no signature was found"):
            await node.check(image.id, env)


async def test_names_and_proofs_of_one_scope_admit_an_image_for_no_other(node):
    shop, blog = node.scope("shop"), node.scope("blog")
    (image,) = await pull(shop, f"{node.host}/app:signed", "", "", None)
    assert await node.check("app:signed", shop) == []
    await blog.store.put(image, [], [f"{node.host}/other:1"])

    with pytest.raises(UntrustedImage, match="other"):
        await node.check("other:1", blog)
    await node.restart_without_registry()
    assert await node.check(image.id, node.scope("shop")) == await node.check(image.id) == []


async def test_signed_image_runs_by_id_and_under_another_tag(node):
    image = await node.pull("app:signed")
    await node.env.store.tag("docker.io/library/mine:1", image)
    assert [await node.check(name) for name in (image.id, "mine:1", "app:signed")] == [[]] * 3


@pytest.mark.parametrize("platform", ["linux/amd64", "linux/arm64"])
async def test_signed_index_covers_its_platforms(node, platform):
    await node.pull("multi:1", platform)
    assert await node.check("multi:1") == []


async def test_loaded_image_runs_only_if_it_is_the_signed_content(node):
    await node.load("app:signed", UNSIGNED)
    with pytest.raises(UntrustedImage, match="differs from the registry's"):
        await node.check("app:signed")
    await node.load("app:signed", SIGNED)
    assert await node.check("app:signed") == []


@pytest.mark.parametrize("name", ["app:unsigned", "multi:1"])
async def test_other_content_cannot_claim_a_signed_digest(node, name):
    signed, other = await node.pull("app:signed"), await node.pull(name)
    if name == "multi:1":
        assert await node.check(name) == []
    claimed = f"app@{signed.manifest_digest}"
    await node.env.store.tag(f"{node.host}/{claimed}", other)
    with pytest.raises(UntrustedImage, match="differs from the registry's"):
        await node.check(claimed)


async def test_tag_that_moves_to_a_signed_image_does_not_cover_the_pulled_one(node, registry):
    registry.push("app", "moving", [UNSIGNED])
    await node.pull("app:moving")
    registry.push("app", "moving", [SIGNED])
    with pytest.raises(UntrustedImage, match="no signature was found"):
        await node.check("app:moving")


async def test_proof_and_policy_outlast_a_restart(node):
    await node.pull("app:signed")
    await node.check("app:signed")
    await node.restart_without_registry()
    assert node.trust.is_enabled
    assert await node.check("app:signed") == []


async def test_changed_policy_is_checked_against_the_stored_proof(node, cosign):
    await node.pull("app:signed")
    await node.check("app:signed")
    await node.apply("refuse stranger")
    with pytest.raises(UntrustedImage, match="requires a signature by stranger"):
        await node.check("app:signed")
    await node.restart_without_registry()
    await node.apply("refuse renamed", cosign.signer("renamed"))
    assert await node.check("app:signed") == []


async def test_proof_is_removed_with_its_image(node):
    image = await node.pull("app:signed")
    await node.check("app:signed")
    assert [*await node.harness.records.load("signature")] == [image.id]
    await remove(node.env, image.id, force=True)
    assert await node.harness.records.load("signature") == {}


async def test_warn_mode_asks_the_registry_once_for_many_containers(node, monkeypatch):
    await node.apply("warn release")
    await node.pull("app:unsigned")
    first, second = await asyncio.gather(node.check("app:unsigned"), node.check("app:unsigned"))
    monkeypatch.setattr(node.env.registry, "read_page", lambda *_, **__: pytest.fail("a request"))
    assert first == second == await node.check("app:unsigned")
    assert "warns of image" in first[0]
    assert node.harness.actions().count("untrusted") == 1


async def test_failing_registry_does_not_count_as_no_policy(node):
    with run_registry() as other:
        other.push("app", "1", [UNSIGNED])
        node.host = other.host
        await node.pull("app:1")
    await node.apply()
    with pytest.raises(UntrustedImage, match="connection refused"):
        await node.check("app:1")


async def test_refusal_says_why_the_stored_proof_fails_while_the_registry_is_down(node, cosign):
    with run_registry() as other:
        cosign.sign(f"{other.host}/app@{other.push('app', '1', [SIGNED]).manifest}")
        node.host = other.host
        await node.apply()
        await node.pull("app:1")
        await node.check("app:1")
    await node.apply("refuse stranger")
    with pytest.raises(UntrustedImage, match=r"not made with a trusted key.*connection refused"):
        await node.check("app:1")


async def test_pull_stores_the_proof_from_a_private_registry(node, cosign, tmp_path):
    token = base64.b64encode(b"ann:secret").decode()
    with run_registry(htpasswd_auth(tmp_path, "ann", "secret"), f"Basic {token}") as private:
        (cosign.home / ".docker").mkdir()
        config = {"auths": {private.host: {"auth": token}}}
        (cosign.home / ".docker/config.json").write_text(json.dumps(config))
        cosign.sign(f"{private.host}/app@{private.push('app', '1', [SIGNED]).manifest}")
        node.host, auth = private.host, AuthConfig(username="ann", password="secret")
        await node.apply()
        image = await node.pull("app:1", auth=auth)
        with pytest.raises(UntrustedImage, match=f"`docker pull {private.host}/app:1`"):
            await node.check("app:1")
        name = f"{private.host}/app:1"
        assert await node.trust.verify_pulled(node.env, name, [image], auth) == [
            "Signed by: release"
        ]
        assert await node.check("app:1") == []


async def test_unreadable_policy_refuses_every_image(node):
    await node.pull("app:signed")
    await node.trust.set_swarm_policy(b'{"Rules": [{"Repositories": ["*"], "Mode": "future"}]}')
    with pytest.raises(Internal, match="cannot read the swarm's trust policy"):
        await node.check("app:signed")


async def test_local_digest_does_not_earn_the_rule_of_its_repository(node):
    rules = policy({f"{node.host}/*": "allow", "*": "refuse release"}, [node.signer])
    await node.trust.set_swarm_policy(msgspec.json.encode(rules))
    await node.load("app:unsigned", SIGNED)
    digest = inspect(node.env, f"{node.host}/app:unsigned", version=(1, 56)).Descriptor.digest
    for name in ("app:unsigned", f"app@{digest}", digest):
        with pytest.raises(UntrustedImage):
            await node.check(name)
