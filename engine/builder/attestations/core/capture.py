"""How an image came to be, kept from a build until somebody asks for it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from engine.builder.cache.core.keys import inputs_of
from engine.builder.dockerfile.instructions import Dockerfile
from engine.builder.plan.steps import BaseImage, BuildStep, BuildTarget, ImageRequest, StepFiles
from engine.core.images.manifest import Platform


@dataclass(frozen=True, slots=True, kw_only=True)
class ProvenanceCapture:
    """A build as it was asked for and planned. Nothing is copied or computed for it.

    `attributes` are the frontend's, as the client sent them. `context` is the address of a remote
    context; `is_local_file` tells that the Dockerfile was the client's own. `digests` has what came
    from other addresses: `sha1:<commit>` of a repository, `sha256:…` of a download. `inputs` are
    the builds whose results this one stands on, by the KEY of `input:KEY`. `begun_ns` is since the
    epoch.
    """

    ref: str
    frontend: str
    attributes: Mapping[str, str]
    context: str = ""
    is_local_file: bool = True
    dockerfile: Dockerfile
    steps: Sequence[BuildStep]
    images: Mapping[ImageRequest, BaseImage]
    digests: Mapping[str, str] = field(default_factory=dict)
    inputs: Mapping[str, tuple[ProvenanceCapture, BuildTarget]] = field(default_factory=dict)
    machine: Platform
    network: str = ""
    begun_ns: int = 0


def steps_for(steps: Sequence[BuildStep], ends: Iterable[str | None]) -> list[BuildStep]:
    """Return the steps that some results need, in the plan's order."""
    needed = {each for each in ends if each}
    found = []
    for step in reversed(steps):
        if step.id in needed:
            found.append(step)
            read = [part.source for part in inputs_of(step.action)]
            needed |= {each.step for each in read if isinstance(each, StepFiles)}
            needed |= {step.base} if step.base else set()
    return found[::-1]
