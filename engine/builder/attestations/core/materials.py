"""Collect the materials of a build, which is SLSA provenance's term for its inputs.

Materials are base images, Git repositories, downloads and local contexts.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote

from engine.builder.attestations.core.capture import ProvenanceCapture, list_required_steps
from engine.builder.plan.options import CONTEXT
from engine.builder.plan.steps import (
    BaseImage,
    BuildStep,
    BuildTarget,
    GitFiles,
    ImageRequest,
    LocalFiles,
    RemoteFile,
    RunCommand,
    Source,
    UseImage,
    list_inputs,
)
from engine.images.core.platform import format_platform, normalize_platform, parse_platform
from skep.api.references import parse_normalized
from skep.api.url_credentials import redact_credentials
from skep.registry.core.manifest import OciPlatform

_INPUT_PREFIX, _OCI_LAYOUT_PREFIX = "input:", "oci-layout://"
_DOCKERFILE = "dockerfile"


@dataclass(slots=True)
class Materials:
    """The inputs of a build: digests by URI, local context names, secret IDs and SSH agent IDs.

    `secrets` and `ssh_agents` map each ID to whether it is optional. They hold no secret values.
    """

    digests: dict[str, str] = field(default_factory=dict)
    locals: dict[str, None] = field(default_factory=dict)
    secrets: dict[str, bool] = field(default_factory=dict)
    ssh_agents: dict[str, bool] = field(default_factory=dict)
    uses_network: bool = False

    @property
    def is_pinned(self) -> bool:
        """Whether every input has a digest. A local context has none."""
        return not self.locals and all(self.digests.values())

    def to_json(self) -> list[dict[str, Any]]:
        """Return the materials in the JSON form of SLSA provenance."""
        return [
            {"uri": uri, "digest": to_digest_set(digest)} if digest else {"uri": uri}
            for uri, digest in self.digests.items()
        ]


def to_digest_set(digest: str) -> dict[str, str]:
    """Convert `sha256:<hex>` to an in-toto digest set."""
    algorithm, _, value = digest.partition(":")
    return {algorithm: value} if value else {}


def collect_materials(capture: ProvenanceCapture, target: BuildTarget) -> Materials:
    """Return the materials of an image and of its SBOMs."""
    materials = Materials()
    _collect(materials, capture, target)
    return materials


def _collect(materials: Materials, capture: ProvenanceCapture, target: BuildTarget) -> None:
    if capture.is_local_dockerfile:
        materials.locals[_DOCKERFILE] = None
    if capture.context:
        uri = redact_credentials(capture.context)
        materials.digests[uri] = capture.digests.get(capture.context, "")
    steps = list_required_steps(capture.steps, [target.rootfs_step, target.sbom_step])
    for request, image in _find_used_images(capture, target, steps):
        if request.reference.startswith(_INPUT_PREFIX):
            _collect(materials, *capture.inputs[request.reference.removeprefix(_INPUT_PREFIX)])
        else:
            materials.digests[_format_image_uri(capture, request)] = image.digest
    for step in steps:
        for part in list_inputs(step.action):
            _add_source(materials, capture, part.source)
        if isinstance(step.action, RunCommand):
            _add_command(materials, capture, step.action)


def _find_used_images(
    capture: ProvenanceCapture, target: BuildTarget, steps: list[BuildStep]
) -> Iterator[tuple[ImageRequest, BaseImage]]:
    """Yield the images that the steps use. An image without layers is matched by its digest."""
    used_chain_ids = {step.action.chain_ids for step in steps if isinstance(step.action, UseImage)}
    for request, image in capture.images.items():
        if image.chain_ids in used_chain_ids or image.digest == target.base_digest:
            yield request, image


def _format_image_uri(capture: ProvenanceCapture, request: ImageRequest) -> str:
    if request.reference.startswith(_OCI_LAYOUT_PREFIX):
        return f"pkg:oci/{request.reference.removeprefix(_OCI_LAYOUT_PREFIX)}"
    return format_image_purl(
        request.reference, parse_platform(request.platform, capture.build_platform)
    )


def _add_source(materials: Materials, capture: ProvenanceCapture, source: Source) -> None:
    match source:
        case RemoteFile(url=url) | GitFiles(url=url):
            materials.digests[redact_credentials(url)] = capture.digests.get(url, "")
        case LocalFiles(name=name) if name != CONTEXT or not capture.context:
            materials.locals[name] = None


def _add_command(materials: Materials, capture: ProvenanceCapture, command: RunCommand) -> None:
    materials.uses_network |= (command.network or capture.network) != "none"
    for mount in command.mounts:
        if mount.kind == "secret":
            is_optional = materials.secrets.get(mount.id, True)
            materials.secrets[mount.id] = is_optional and not mount.is_required
        elif mount.kind == "ssh":
            name = mount.id or "default"
            is_optional = materials.ssh_agents.get(name, True)
            materials.ssh_agents[name] = is_optional and not mount.is_required


def format_image_purl(reference: str, platform: OciPlatform | None) -> str:
    """Return the purl of an image, such as `pkg:docker/alpine@3.17?platform=linux%2Famd64`.

    Source:  the package-url specification, type `docker`.

    Errors:  InvalidReference.
    """
    parsed = parse_normalized(reference)
    if not parsed.digest:
        parsed = parsed.with_default_tag()
    qualifiers = {"digest": parsed.digest}
    if platform is not None:
        qualifiers["platform"] = format_platform(normalize_platform(platform))
    pairs = [f"{key}={quote(value, safe=':')}" for key, value in qualifiers.items() if value]
    name = quote(parsed.familiar_name, safe="/:")
    version = f"@{quote(parsed.tag, safe='')}" if parsed.tag else ""
    return "?".join(filter(None, [f"pkg:docker/{name}{version}", "&".join(pairs)]))
