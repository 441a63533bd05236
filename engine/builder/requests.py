"""What one build is asked for, and what it gives."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from engine.builder.attestations.core.capture import ProvenanceCapture
from engine.builder.attestations.core.options import AttestationOptions
from engine.builder.dockerfile.instructions import Dockerfile
from engine.builder.plan.options import CONTEXT, BuildOptions
from engine.builder.plan.steps import BuildTarget
from engine.images.record import ImageRecord

STAGE_IDS = "stages.ids"
"""Key of the exporter response: the image ids of `Built.stages`, joined by commas."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CacheEntry:
    """A place to take cache from or to bring it to: `registry`, `local` or `inline`."""

    kind: str
    attributes: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class Export:
    """Where a result goes: `moby` (the image store), `docker`, `oci`, `tar`, `local`.

    `index` is its place in the client's list, by which the client knows where to write.
    """

    kind: str
    attributes: Mapping[str, str] = field(default_factory=dict)
    index: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class BuildRequest:
    """A build. `ref` names it; `dockerfile` is a file of the client's folder `dockerfile_folder`.

    `context` is the address of a remote context, "" for the client's folder "context". The
    Dockerfile is in it when `dockerfile_folder` is "context". `inputs` are results of other builds
    by KEY, which named contexts call `input:KEY`; they are held while this one runs. `frontend` and
    `attributes` are the client's own words for all of this, told in a provenance. `warnings`
    name options of the request that have no effect. `parsed` is the Dockerfile, if the caller has
    parsed it already.
    """

    ref: str
    options: BuildOptions = field(default_factory=BuildOptions)
    dockerfile: str = "Dockerfile"
    dockerfile_folder: str = "dockerfile"
    context: str = ""
    cache_from: tuple[CacheEntry, ...] = ()
    cache_to: tuple[CacheEntry, ...] = ()
    inputs: Mapping[str, BuiltImage] = field(default_factory=dict)
    attestations: AttestationOptions = field(default_factory=AttestationOptions)
    frontend: str = ""
    parsed: Dockerfile | None = None
    warnings: tuple[str, ...] = ()
    attributes: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class BuiltImage:
    """A target whose tree is made: `tree` are its layers as `layers.py` knows them, base first.

    `carries_cache`: its configuration says by which steps its layers can be found. `capture` is how
    it was made; `scan` the tree with the lists of its packages, () for none. `bases` are the images
    that the build stood on, which may have been removed since: their layers are still here.
    """

    target: BuildTarget
    tree: tuple[str, ...]
    carries_cache: bool = False
    capture: ProvenanceCapture | None = None
    scan: tuple[str, ...] = ()
    bases: tuple[ImageRecord, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class Built:
    """What a build gave, one image for each platform; its layers are held until it is released.

    `is_list`: the client wants them by platform, even a single one. `stages` are the stages before
    the target, if the build exports them.
    """

    dockerfile: Dockerfile
    images: tuple[BuiltImage, ...]
    cache_to: tuple[CacheEntry, ...] = ()
    attestations: AttestationOptions = field(default_factory=AttestationOptions)
    is_list: bool = False
    stages: tuple[BuiltImage, ...] = ()


__all__ = ["CONTEXT", "BuildRequest", "Built", "BuiltImage", "CacheEntry", "Export"]
