"""Each format and type of key, as the real tools write it, and the manual's examples."""

import asyncio
import itertools
import json
import subprocess
from typing import NamedTuple

import pytest
from aiohttp import web
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from msgspec.structs import replace

from engine.settings import LiveSettings, Settings
from skep.api.errors import SkepError
from skep.api.references import parse_normalized
from skep.api.types.distribution.trust import TrustPolicy
from skep.client.policy_file import read_policy_file
from skep.process.clock import SystemClock
from skep.registry.client import HttpRegistry
from skep.registry.core.digest import digest_of
from skep.registry.core.manifest import OCI_INDEX, OCI_MANIFEST
from skep.signatures.core.errors import NotSigned
from skep.signatures.core.raw_signature import SignatureFormat
from skep.signatures.core.signers import validate_signer
from skep.signatures.repository import RegistryRepository
from skep.signatures.verifier import Verifier
from tests.fakes.signatures import build_index, push_signatures
from tests.integration.node.registry import BINARY, run_intercepting_proxy, run_registry
from tests.manual.pages import example
from tests.support.private_sigstore import (
    IDENTITY,
    ISSUER,
    PrivateSigstore,
    keyless_signer,
    serve_tuf,
)
from tests.support.programs import require_program
from tests.support.signing import OFFLINE, Cosign, Notation, SigningCertificate

pytestmark = pytest.mark.skipif(not BINARY, reason="needs docker-registry")

NAME = "shop/web"
KEYS = {
    "p256": lambda: ec.generate_private_key(ec.SECP256R1()),
    "p384": lambda: ec.generate_private_key(ec.SECP384R1()),
    "p521": lambda: ec.generate_private_key(ec.SECP521R1()),
    "rsa2048": lambda: rsa.generate_private_key(65537, 2048),
    "rsa3072": lambda: rsa.generate_private_key(65537, 3072),
    "ed25519": ed25519.Ed25519PrivateKey.generate,
}
_NUMBERS = itertools.count()


class PushedDigest(NamedTuple):
    """An image in a registry."""

    host: str
    digest: str

    def __str__(self):
        return f"{self.host}/{NAME}@{self.digest}"

    @property
    def referrers_tag(self):
        return self.digest.replace(":", "-")


@pytest.fixture(scope="module")
def registry():
    with run_registry() as server:
        yield server


@pytest.fixture
def push(registry):
    """Push a new image as shop/web:1."""
    return lambda: PushedDigest(
        registry.host, registry.push(NAME, "1", [b"%d" % next(_NUMBERS)]).manifest
    )


@pytest.fixture(scope="module")
def cosign(tmp_path_factory):
    return Cosign(tmp_path_factory.mktemp("tools"))


@pytest.fixture
async def verify(tmp_path):
    client = HttpRegistry(LiveSettings(Settings(max_download_attempts=1)))
    verifier = Verifier(SystemClock(), tmp_path / "cache")

    def verify_image(image, signer):
        repository = RegistryRepository(client, parse_normalized(str(image)), None)
        return verifier.verify_image(repository, image.digest, [validate_signer(signer)])

    yield verify_image
    await client.close()


def read_tag(registry, tag):
    link = registry.root / f"docker/registry/v2/repositories/{NAME}/_manifests/tags/{tag}"
    return registry.blob_file((link / "current/link").read_text()).read_bytes()


def read_signer(directory, policy):
    (directory / "trust.yaml").write_text(policy)
    (signer,) = read_policy_file(str(directory / "trust.yaml"), TrustPolicy).Signers
    return signer


def run_example(tool, script, registry, flags):
    """Run commands of the manual, with the flags that keep `sign` away from the internet."""
    script = script.replace("registry.example.com", registry.host)
    path = f"{require_program(tool.home.name).parent}:{tool.environment['PATH']}"
    subprocess.run(
        ["sh", "-ec", script.replace(" sign ", f" sign {' '.join(flags)} ")],
        cwd=tool.home,
        env={**tool.environment, "PATH": path},
        check=True,
        timeout=60,
    )


@pytest.mark.parametrize("kind", ["p256", "p384", "p521", "rsa3072", "ed25519"])
async def test_cosign_signature_is_accepted_only_with_its_key(kind, tmp_path, push, verify, cosign):
    tool = Cosign(tmp_path, key=KEYS[kind]())
    signer = replace(tool.signer(), Annotations={"env": "prod"})
    for expected in (SignatureFormat.COSIGN_TAG, SignatureFormat.COSIGN_BUNDLE):
        image, is_bundle = push(), expected is SignatureFormat.COSIGN_BUNDLE
        tool.sign(str(image), bundle=is_bundle, annotations={"env": "prod"})

        assert (await verify(image, signer)).proof.format is expected
        with pytest.raises(NotSigned, match="not made with a trusted key"):
            await verify(image, cosign.signer())


@pytest.mark.parametrize("kind", ["p256", "p384", "p521", "rsa2048", "rsa3072"])
async def test_notation_signature_is_accepted_only_from_its_ca(kind, tmp_path, push, verify):
    team = SigningCertificate("CN=team", SigningCertificate("CN=root", ca=True), ca=True)
    tool = Notation(tmp_path, certificate=SigningCertificate(issuer=team, key=KEYS[kind]()))
    signer = replace(tool.signer(), Annotations={"env": "prod"})
    for envelope in ("jws", "cose"):
        image = push()
        tool.sign(str(image), "--expiry=1h", "--user-metadata=env=prod", envelope=envelope)

        verified = await verify(image, signer)

        assert verified.proof.format == f"Notation {envelope.upper()}"
        assert verified.expires_ns <= SystemClock().now_ns() + 3600 * 10**9
        with pytest.raises(NotSigned, match="not issued by a trusted authority"):
            await verify(image, Notation(tmp_path / envelope).signer())


async def test_signatures_copied_from_another_image_are_rejected(registry, push, verify, cosign):
    signed, other = push(), push()
    for bundle, suffix, kind in ((False, ".sig", OCI_MANIFEST), (True, "", OCI_INDEX)):
        cosign.sign(str(signed), bundle=bundle)
        document = read_tag(registry, signed.referrers_tag + suffix)
        registry.push_manifest(NAME, other.referrers_tag + suffix, document, kind)

    with pytest.raises(NotSigned) as error:
        await verify(other, cosign.signer())

    assert error.value.message.count(f"it signs another image, {signed.digest}") == 2


async def test_signed_sbom_in_place_of_a_signature_is_rejected(registry, push, verify, cosign):
    image = push()
    cosign.attest(str(image), bundle=False)
    cosign.attest(str(image), bundle=True)
    tag = image.referrers_tag
    registry.push_manifest(NAME, f"{tag}.sig", read_tag(registry, f"{tag}.att"), OCI_MANIFEST)
    # Add a copy of the bundle whose unsigned annotation calls it a signature.
    (referrer,) = json.loads(read_tag(registry, tag))["manifests"]
    manifest = registry.blob_file(referrer["digest"]).read_bytes()
    disguised = manifest.replace(b"spdx.dev/Document", b"sigstore.dev/cosign/sign/v1")
    registry.push_manifest(NAME, digest_of(disguised), disguised, OCI_MANIFEST)
    copy = {**referrer, "digest": digest_of(disguised), "size": len(disguised)}
    registry.push_manifest(NAME, tag, build_index([referrer, copy]), OCI_INDEX)

    with pytest.raises(NotSigned) as error:
        await verify(image, cosign.signer())

    attestation = "it is an attestation (https://spdx.dev/Document), not a signature"
    assert [reason.partition(": ")[2] for reason in error.value.reasons] == [
        "its type is 'application/vnd.dsse.envelope.v1+json', not an image signature",
        attestation,
        attestation,
    ]
    cosign.sign(str(image))
    assert (await verify(image, cosign.signer())).signer == "release"


async def test_signatures_are_found_by_the_referrers_api(registry, tmp_path, push, verify, cosign):
    image, notation = push(), Notation(tmp_path)
    cosign.sign(str(image))
    notation.sign(str(image))
    referrers = json.loads(read_tag(registry, image.referrers_tag))["manifests"]

    def serve_referrers(request):
        """Add the API to Debian's registry, with one referrer on each page, and hide the tag."""
        if "/referrers/" in request.path:
            page = int(request.query.get("page", 0))
            is_last = page + 1 == len(referrers)
            link = {} if is_last else {"Link": f'<{request.path}?page={page + 1}>; rel="next"'}
            body = build_index([referrers[page]])
            return web.Response(body=body, content_type=OCI_INDEX, headers=link)
        return web.Response(status=404) if image.referrers_tag in request.path else None

    async with run_intercepting_proxy(registry.host, serve_referrers) as host:
        proxied = image._replace(host=host)
        for tool in (cosign, notation):
            assert (await verify(proxied, tool.signer())).signer == "release"
        flags = ("--key=cosign.pub", "--insecure-ignore-tlog", "--allow-http-registry")
        await asyncio.to_thread(cosign.run, "verify", *flags, str(proxied))


async def test_registry_that_denies_access_gives_no_verdict(registry, push, verify, cosign):
    def deny_signatures(request):
        return web.Response(status=403) if request.path.endswith(".sig") else None

    async with run_intercepting_proxy(registry.host, deny_signatures) as host:
        with pytest.raises(SkepError) as error:
            await verify(push()._replace(host=host), cosign.signer())

    assert not isinstance(error.value, NotSigned)


async def test_keyless_signatures_that_cosign_accepts_are_accepted(
    registry, tmp_path, push, verify
):
    sigstore, tool = PrivateSigstore(), Cosign(tmp_path)
    with serve_tuf(tmp_path / "mirror", sigstore.trusted_root) as mirror:
        tool.environment |= {"TUF_MIRROR": mirror.url, "TUF_ROOT_JSON": str(mirror.root_file)}
        tool.run("initialize", f"--mirror={mirror.url}", f"--root={mirror.root_file}")
        flags = [f"--certificate-identity={IDENTITY}", f"--certificate-oidc-issuer={ISSUER}"]
        flags += [f"--rekor-url={mirror.url}", "--allow-http-registry"]
        for signature_format in (SignatureFormat.COSIGN_TAG, SignatureFormat.COSIGN_BUNDLE):
            image = push()
            proof = sigstore.sign(signature_format, image.digest)
            push_signatures(registry, [proof], image.digest, NAME)

            tool.run("verify", *flags, str(image))
            verified = await verify(image, keyless_signer(mirror.instance))

            assert (verified.identity, verified.proof) == (IDENTITY, proof)


async def test_manual_example_with_annotations(registry, push, verify, cosign):
    image = push()
    signer = read_signer(cosign.home, example("signed-images.md", "annotated.yaml"))
    cosign.sign(str(image))
    with pytest.raises(NotSigned, match="lacks the annotation env=prod"):
        await verify(image, signer)

    run_example(cosign, example("signed-images.md", "sign-annotated"), registry, OFFLINE)

    assert (await verify(image, signer)).signer == "production"


async def test_manual_example_without_a_key(registry, tmp_path, push, verify):
    image, sigstore = push(), PrivateSigstore()
    (tmp_path / "trusted_root.json").write_text(sigstore.trusted_root)
    issuer = "https://token.actions.githubusercontent.com"
    private = f"{ISSUER}\n      sigstore: {{trusted-root-file: trusted_root.json}}"
    signer = read_signer(tmp_path, example("signed-images.md", "keyless.yaml", {issuer: private}))
    identity = "https://github.com/example/shop/.github/workflows/release.yml@refs/tags/v1"
    proof = sigstore.sign(SignatureFormat.COSIGN_BUNDLE, image.digest, identity=identity)
    push_signatures(registry, [proof], image.digest, NAME)

    assert (await verify(image, signer)).identity == identity


async def test_manual_example_with_notation(registry, tmp_path, push, verify):
    image, tool = push(), Notation(tmp_path)

    script = example("signed-images.md", "notation-sign")
    run_example(tool, script, registry, ["--insecure-registry"])

    signer = read_signer(tool.home, example("signed-images.md", "notation.yaml"))
    assert (await verify(image, signer)).signer == "vendor"
