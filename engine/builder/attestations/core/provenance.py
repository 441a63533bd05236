"""The provenance of an image: who built it, from what, when and how.

Source:  SLSA provenance v0.2 and v1, and how BuildKit's documentation ("SLSA definitions") fills
         in their fields.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from api.url_credentials import redact_credentials
from engine.builder.attestations.core.build_config import StepList
from engine.builder.attestations.core.capture import ProvenanceCapture
from engine.builder.attestations.core.materials import MadeFrom, digest_set, made_from
from engine.builder.attestations.core.options import ProvenanceOptions
from engine.builder.plan.steps import BuildTarget
from engine.core.images.manifest import Descriptor
from engine.core.images.platform import format_platform, normalized
from engine.core.timestamps import format_utc

_TYPE_V1 = "https://github.com/moby/buildkit/blob/master/docs/attestations/slsa-definitions.md"
_TYPE_V02 = "https://mobyproject.org/buildkit@v1"
_VCS = "vcs:"
# Said elsewhere in the provenance, of this client's machine alone, or not about the result.
_LEFT_OUT = frozenset({
    "cache-from", "cache-imports", "cgroup-parent", "context", "filename", "image-resolve-mode",
    "platform",
})  # fmt: skip
_LEFT_OUT_PREFIXES = (
    "attest:", "build-arg:BUILDKIT_ATTEST_", "input-metadata:", "local-sessionid:",
    "sharedkey:", _VCS,
)  # fmt: skip
_PRIVATE_PREFIXES = ("build-arg:", "label:")

Json = dict[str, Any]


def predicate_type(options: ProvenanceOptions) -> str:
    """Return the type by which programs know the provenance."""
    return f"https://slsa.dev/provenance/{options.version}"


def build_provenance(
    capture: ProvenanceCapture,
    target: BuildTarget,
    options: ProvenanceOptions,
    finished_ns: int,
    layers: Sequence[Descriptor] = (),
) -> Json:
    """Return the predicate. `layers` are those of the image as it travels, if there is one.

    Without `is_full` no build argument, label or name of a secret is in it.
    """
    facts = _facts(capture, target, options, finished_ns, layers)
    return _as_v1(facts) if options.version == "v1" else _as_v02(facts)


@dataclass(frozen=True, slots=True, kw_only=True)
class _Facts:
    """What both forms say, each in its own places."""

    builder_id: str
    config: Json
    request: Json
    steps: Json
    platform: str
    made_from: MadeFrom
    metadata: Json
    ref: str
    started: str
    finished: str
    has_all_parameters: bool
    is_reproducible: bool

    @property
    def is_hermetic(self) -> bool:
        """Return whether nothing unknown could come in."""
        return self.made_from.is_complete and not self.made_from.uses_network


def _facts(
    capture: ProvenanceCapture,
    target: BuildTarget,
    options: ProvenanceOptions,
    finished_ns: int,
    layers: Sequence[Descriptor],
) -> _Facts:
    found = made_from(capture, target)
    arguments = _arguments(capture)
    public = {
        name: value for name, value in arguments.items() if not name.startswith(_PRIVATE_PREFIXES)
    }
    shown = arguments if options.is_full else public
    vcs = {
        name.removeprefix(_VCS): redact_credentials(value)
        for name, value in capture.attributes.items()
        if name.startswith(_VCS) and value
    }
    metadata: Json = {"vcs": vcs} if vcs else {}
    steps: Json = {}
    if options.is_full:
        listed = StepList(capture, target)
        steps = listed.definition()
        metadata["source"] = listed.source()
        if by_step := _layers(listed, target, layers):
            metadata["layers"] = by_step
    return _Facts(
        builder_id=options.builder_id,
        config=_config(capture),
        request=_request(capture, shown, found, is_full=options.is_full),
        steps=steps,
        platform=format_platform(normalized(capture.machine)),
        made_from=found,
        metadata=metadata,
        ref=capture.ref,
        started=f"{format_utc(capture.begun_ns)}Z",
        finished=f"{format_utc(finished_ns)}Z",
        has_all_parameters=shown == arguments,
        is_reproducible=options.is_reproducible,
    )


def _as_v02(facts: _Facts) -> Json:
    config = dict(facts.config)
    config["entryPoint"] = config.pop("path")
    return {
        "builder": {"id": facts.builder_id},
        "buildType": _TYPE_V02,
        "materials": facts.made_from.listed(),
        "invocation": {
            "configSource": config,
            "parameters": facts.request,
            "environment": {"platform": facts.platform},
        },
        **({"buildConfig": facts.steps} if facts.steps else {}),
        "metadata": {
            "buildInvocationID": facts.ref,
            "buildStartedOn": facts.started,
            "buildFinishedOn": facts.finished,
            "completeness": {
                "parameters": facts.has_all_parameters,
                "environment": True,
                "materials": facts.made_from.is_complete,
            },
            "reproducible": facts.is_reproducible,
            f"{_TYPE_V02}#hermetic": facts.is_hermetic,
            f"{_TYPE_V02}#metadata": facts.metadata,
        },
    }


def _as_v1(facts: _Facts) -> Json:
    steps = {"buildConfig": facts.steps} if facts.steps else {}
    return {
        "buildDefinition": {
            "buildType": _TYPE_V1,
            "externalParameters": {"configSource": facts.config, "request": facts.request},
            "internalParameters": {**steps, "builderPlatform": facts.platform},
            "resolvedDependencies": facts.made_from.listed(),
        },
        "runDetails": {
            "builder": {"id": facts.builder_id},
            "metadata": {
                "invocationID": facts.ref,
                "startedOn": facts.started,
                "finishedOn": facts.finished,
                "buildkit_metadata": facts.metadata,
                "buildkit_hermetic": facts.is_hermetic,
                "buildkit_completeness": {
                    "request": facts.has_all_parameters,
                    "resolvedDependencies": facts.made_from.is_complete,
                },
                "buildkit_reproducible": facts.is_reproducible,
            },
        },
    }


def _config(capture: ProvenanceCapture) -> Json:
    found: Json = {"path": capture.dockerfile.filename}
    if capture.context:
        found["uri"] = redact_credentials(capture.context)
        if digest := capture.digests.get(capture.context):
            found["digest"] = digest_set(digest)
    return found


def _arguments(capture: ProvenanceCapture) -> dict[str, str]:
    """Return what the client chose."""
    return {
        name: redact_credentials(value)
        for name, value in sorted(capture.attributes.items())
        if name not in _LEFT_OUT and not name.startswith(_LEFT_OUT_PREFIXES)
    }


def _request(
    capture: ProvenanceCapture, arguments: dict[str, str], found: MadeFrom, *, is_full: bool
) -> Json:
    request: Json = {"frontend": capture.frontend, "args": arguments}
    if is_full:
        for name, asked in (("secrets", found.secrets), ("ssh", found.agents)):
            if asked:
                request[name] = [{"id": key, "optional": value} for key, value in asked.items()]
    return {**request, "locals": [{"name": name} for name in found.locals]}


def _layers(listed: StepList, target: BuildTarget, layers: Sequence[Descriptor]) -> Json:
    """Return for each step that made a layer all layers of its tree; the base's come first."""
    first = len(layers) - len(target.layers)
    if not layers or first < 0:
        return {}
    return {
        f"{listed.names[step]}:0": [layers[: first + number + 1]]
        for number, step in enumerate(target.layers)
        if step in listed.names
    }
