"""What an image was made from: images, repositories, downloads, folders of the client."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from api.url_credentials import redact_credentials
from engine.builder.attestations.core.capture import ProvenanceCapture, steps_for
from engine.builder.attestations.core.purl import image_purl
from engine.builder.cache.core.keys import inputs_of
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
)
from engine.core.images.platform import parse_platform

_INPUT, _LAYOUT = "input:", "oci-layout://"
_DOCKERFILE = "dockerfile"


@dataclass(slots=True)
class MadeFrom:
    """Materials by address, each with its digest; `locals`, `secrets` and `agents` are names.

    `secrets` and `agents` tell for each whether the step could do without. Never a secret's value.
    """

    materials: dict[str, str] = field(default_factory=dict)
    locals: dict[str, None] = field(default_factory=dict)
    secrets: dict[str, bool] = field(default_factory=dict)
    agents: dict[str, bool] = field(default_factory=dict)
    uses_network: bool = False

    @property
    def is_complete(self) -> bool:
        """Return whether the materials are all that went in: a client's folder has no digest."""
        return not self.locals and all(self.materials.values())

    def listed(self) -> list[dict[str, Any]]:
        """Return the materials as a provenance has them."""
        return [
            {"uri": address, "digest": digest_set(digest)} if digest else {"uri": address}
            for address, digest in self.materials.items()
        ]


def digest_set(digest: str) -> dict[str, str]:
    """Return `sha256:<hex>` as attestations write it."""
    algorithm, _, value = digest.partition(":")
    return {algorithm: value} if value else {}


def made_from(capture: ProvenanceCapture, target: BuildTarget) -> MadeFrom:
    """Return what an image and the lists of its packages were made from."""
    found = MadeFrom()
    _gather(found, capture, target)
    return found


def _gather(found: MadeFrom, capture: ProvenanceCapture, target: BuildTarget) -> None:
    if capture.is_local_file:
        found.locals[_DOCKERFILE] = None
    if capture.context:
        address = redact_credentials(capture.context)
        found.materials[address] = capture.digests.get(capture.context, "")
    steps = steps_for(capture.steps, [target.rootfs_step, target.sbom_step])
    for wanted, image in _images(capture, target, steps):
        if wanted.reference.startswith(_INPUT):
            _gather(found, *capture.inputs[wanted.reference.removeprefix(_INPUT)])
        else:
            found.materials[_address(capture, wanted)] = image.digest
    for step in steps:
        for part in inputs_of(step.action):
            _add_source(found, capture, part.source)
        if isinstance(step.action, RunCommand):
            _add_command(found, capture, step.action)


def _images(
    capture: ProvenanceCapture, target: BuildTarget, steps: list[BuildStep]
) -> Iterator[tuple[ImageRequest, BaseImage]]:
    """Yield the images that steps stand on; one without files is known by its digest alone."""
    used = {step.action.chain_ids for step in steps if isinstance(step.action, UseImage)}
    for wanted, image in capture.images.items():
        if image.chain_ids in used or image.digest == target.base_digest:
            yield wanted, image


def _address(capture: ProvenanceCapture, wanted: ImageRequest) -> str:
    if wanted.reference.startswith(_LAYOUT):
        return f"pkg:oci/{wanted.reference.removeprefix(_LAYOUT)}"
    return image_purl(wanted.reference, parse_platform(wanted.platform, capture.machine))


def _add_source(found: MadeFrom, capture: ProvenanceCapture, source: Source) -> None:
    match source:
        case RemoteFile(url=url) | GitFiles(url=url):
            found.materials[redact_credentials(url)] = capture.digests.get(url, "")
        case LocalFiles(name=name) if name != CONTEXT or not capture.context:
            found.locals[name] = None


def _add_command(found: MadeFrom, capture: ProvenanceCapture, command: RunCommand) -> None:
    found.uses_network |= (command.network or capture.network) != "none"
    for mount in command.mounts:
        if mount.kind == "secret":
            found.secrets[mount.id] = found.secrets.get(mount.id, True) and not mount.is_required
        elif mount.kind == "ssh":
            name = mount.id or "default"
            found.agents[name] = found.agents.get(name, True) and not mount.is_required
