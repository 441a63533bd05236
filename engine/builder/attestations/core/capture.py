"""The record of how an image was built, kept in case a provenance attestation is requested."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from engine.builder.dockerfile.instructions import Dockerfile
from engine.builder.plan.steps import (
    BaseImage,
    BuildStep,
    BuildTarget,
    ImageRequest,
    StepFiles,
    list_inputs,
)
from skep.registry.core.manifest import OciPlatform


@dataclass(frozen=True, slots=True, kw_only=True)
class ProvenanceCapture:
    """The request and plan of a build. It holds only references, so it is cheap to create.

    `attributes` are the frontend attributes as the client sent them. `context` is the URL of a
    remote context. `is_local_dockerfile` is true if the client sent the Dockerfile. `digests` maps
    the URLs of remote sources to `sha1:<commit>` (Git) or `sha256:…` (HTTP). `inputs` are the
    builds whose results this build uses, keyed by the name in `input:<name>`. `started_ns` is in
    nanoseconds since the Unix epoch.
    """

    ref: str
    frontend: str
    attributes: Mapping[str, str]
    context: str = ""
    is_local_dockerfile: bool = True
    dockerfile: Dockerfile
    steps: Sequence[BuildStep]
    images: Mapping[ImageRequest, BaseImage]
    digests: Mapping[str, str] = field(default_factory=dict)
    inputs: Mapping[str, tuple[ProvenanceCapture, BuildTarget]] = field(default_factory=dict)
    build_platform: OciPlatform
    network: str = ""
    started_ns: int = 0


def list_required_steps(
    steps: Sequence[BuildStep], final_steps: Iterable[str | None]
) -> list[BuildStep]:
    """Return the steps that the given final steps depend on, in plan order."""
    required_ids = {step_id for step_id in final_steps if step_id}
    required = []
    for step in reversed(steps):
        if step.id in required_ids:
            required.append(step)
            sources = [part.source for part in list_inputs(step.action)]
            required_ids |= {source.step for source in sources if isinstance(source, StepFiles)}
            required_ids |= {step.base} if step.base else set()
    return required[::-1]
