"""Pushing attestations to a registry."""

from __future__ import annotations

from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any, cast

import msgspec
import pytest

from engine.builder.attestations.attest_image import Attester
from engine.builder.attestations.core.capture import ProvenanceCapture
from engine.builder.attestations.core.options import AttestationOptions, ProvenanceOptions
from engine.builder.dockerfile.parse import parse_dockerfile
from engine.builder.requests import BuildResult, BuiltImage
from engine.images.core.push_plan import build_manifest, encode_manifest
from engine.images.upload import PushTarget
from skep.api.errors import Internal
from skep.api.references import Reference, parse_normalized
from skep.api.types.registry import AuthConfig
from skep.registry.core.manifest import DOCKER_MANIFEST, OCI_INDEX
from skep.registry.port import BlobSource
from tests.fakes.clock import FakeClock
from tests.unit.engine.builder.plan.plans import MACHINE, make_plan_with_images

NAME = parse_normalized("host:5000/a:1")
BLOB = "sha256:" + "1" * 64, 1
IMAGE = encode_manifest(build_manifest(BLOB, [BLOB], ["gzip"], is_oci=False))
BUILDX_DEFAULT, EXPLICIT = (
    AttestationOptions(provenance=ProvenanceOptions(is_inline_only=value))
    for value in (True, False)
)


@dataclass
class FakeManifestRegistry:
    """Stores manifests by reference, and rejects one media type."""

    rejected_type: str = ""
    manifests: dict[str, bytes] = field(default_factory=dict)

    async def upload(
        self, reference: Reference, content: BlobSource, auth: AuthConfig | None
    ) -> None:
        """Accept a blob."""

    async def put_manifest(
        self, reference: Reference, media_type: str, document: bytes, auth: AuthConfig | None
    ) -> None:
        """Store or reject a manifest."""
        if media_type == self.rejected_type:
            raise Internal("manifest invalid")
        self.manifests[str(reference)] = document


async def push_attestations(
    registry: FakeManifestRegistry, attestations: AttestationOptions
) -> tuple[bytes, str]:
    """Push the attestations of an image; return the document that its tag points to."""
    file = parse_dockerfile(b"FROM alpine\n")
    plan, images = make_plan_with_images("FROM alpine\n")
    capture = ProvenanceCapture(
        ref="r", frontend="dockerfile.v0", attributes={}, dockerfile=file, steps=plan.steps,
        images=images, build_platform=MACHINE,
    )  # fmt: skip
    image = BuiltImage(target=plan.targets[0], layers=(), capture=capture)
    built = BuildResult(dockerfile=file, images=(image,), attestations=attestations)
    env = SimpleNamespace(images=SimpleNamespace(registry=registry), clock=FakeClock())
    attester = Attester(cast("Any", env), built, image, [NAME])
    return await attester.push(PushTarget(NAME, None), IMAGE, DOCKER_MANIFEST)


async def test_tag_points_to_index_of_image_and_attestations() -> None:
    registry = FakeManifestRegistry()

    document, media_type = await push_attestations(registry, BUILDX_DEFAULT)

    image, attestation = msgspec.json.decode(document)["manifests"]
    assert media_type == OCI_INDEX
    assert image["digest"] == attestation["annotations"]["vnd.docker.reference.digest"]
    assert {f"host:5000/a@{entry['digest']}" for entry in (image, attestation)} < set(
        registry.manifests
    )


async def test_registry_without_index_support_gets_only_the_image() -> None:
    assert await push_attestations(FakeManifestRegistry(OCI_INDEX), BUILDX_DEFAULT) == (
        IMAGE,
        DOCKER_MANIFEST,
    )

    with pytest.raises(Internal, match="manifest invalid"):
        await push_attestations(FakeManifestRegistry(OCI_INDEX), EXPLICIT)
