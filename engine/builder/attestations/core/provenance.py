"""Generate the SLSA provenance of an image: its builder, inputs, build times and parameters.

Source:  SLSA provenance v0.2 and v1, and BuildKit's documentation, "SLSA definitions".
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from engine.builder.attestations.core.build_config import LlbDefinition
from engine.builder.attestations.core.capture import ProvenanceCapture
from engine.builder.attestations.core.materials import Materials, collect_materials, to_digest_set
from engine.builder.attestations.core.options import ProvenanceOptions
from engine.builder.plan.steps import BuildTarget
from engine.core.timestamps import format_utc
from engine.images.core.platform import format_platform, normalize_platform
from skep.api.url_credentials import redact_credentials
from skep.registry.core.manifest import Descriptor

_BUILD_TYPE_V1 = (
    "https://github.com/moby/buildkit/blob/master/docs/attestations/slsa-definitions.md"
)
_BUILD_TYPE_V02 = "https://mobyproject.org/buildkit@v1"
_VCS_PREFIX = "vcs:"
# Attributes that appear elsewhere in the provenance, are client-specific, or do not affect results.
_OMITTED_ATTRIBUTES = frozenset({
    "cache-from", "cache-imports", "cgroup-parent", "context", "filename", "image-resolve-mode",
    "platform",
})  # fmt: skip
_OMITTED_PREFIXES = (
    "attest:", "build-arg:BUILDKIT_ATTEST_", "input-metadata:", "local-sessionid:",
    "sharedkey:", _VCS_PREFIX,
)  # fmt: skip
_PRIVATE_PREFIXES = ("build-arg:", "label:")

Json = dict[str, Any]


def get_predicate_type(options: ProvenanceOptions) -> str:
    """Return the in-toto predicate type of the provenance."""
    return f"https://slsa.dev/provenance/{options.version}"


def build_provenance(
    capture: ProvenanceCapture,
    target: BuildTarget,
    options: ProvenanceOptions,
    finished_ns: int,
    layers: Sequence[Descriptor] = (),
) -> Json:
    """Return the provenance predicate. `layers` are the exported image's layers, if any.

    Build arguments, labels and secret IDs are included only with `mode=max`.
    """
    data = _collect_data(capture, target, options, finished_ns, layers)
    return _to_slsa_v1(data) if options.version == "v1" else _to_slsa_v02(data)


@dataclass(frozen=True, slots=True, kw_only=True)
class _ProvenanceData:
    """The data that both SLSA versions contain, in different fields."""

    builder_id: str
    config_source: Json
    request: Json
    build_config: Json
    platform: str
    materials: Materials
    metadata: Json
    ref: str
    started: str
    finished: str
    has_all_parameters: bool
    is_reproducible: bool

    @property
    def is_hermetic(self) -> bool:
        """Whether all inputs are pinned by digest and no step had network access."""
        return self.materials.is_pinned and not self.materials.uses_network


def _collect_data(
    capture: ProvenanceCapture,
    target: BuildTarget,
    options: ProvenanceOptions,
    finished_ns: int,
    layers: Sequence[Descriptor],
) -> _ProvenanceData:
    materials = collect_materials(capture, target)
    arguments = _select_frontend_args(capture)
    public_arguments = {
        name: value for name, value in arguments.items() if not name.startswith(_PRIVATE_PREFIXES)
    }
    included_arguments = arguments if options.is_max_mode else public_arguments
    vcs = {
        name.removeprefix(_VCS_PREFIX): redact_credentials(value)
        for name, value in capture.attributes.items()
        if name.startswith(_VCS_PREFIX) and value
    }
    metadata: Json = {"vcs": vcs} if vcs else {}
    build_config: Json = {}
    if options.is_max_mode:
        llb = LlbDefinition(capture, target)
        build_config = llb.to_build_config()
        metadata["source"] = llb.to_source_map()
        if layers_by_step := _map_layers_to_steps(llb, target, layers):
            metadata["layers"] = layers_by_step
    return _ProvenanceData(
        builder_id=options.builder_id,
        config_source=_build_config_source(capture),
        request=_build_request_parameters(
            capture, included_arguments, materials, is_max_mode=options.is_max_mode
        ),
        build_config=build_config,
        platform=format_platform(normalize_platform(capture.build_platform)),
        materials=materials,
        metadata=metadata,
        ref=capture.ref,
        started=f"{format_utc(capture.started_ns)}Z",
        finished=f"{format_utc(finished_ns)}Z",
        has_all_parameters=included_arguments == arguments,
        is_reproducible=options.is_reproducible,
    )


def _to_slsa_v02(data: _ProvenanceData) -> Json:
    config_source = dict(data.config_source)
    config_source["entryPoint"] = config_source.pop("path")
    return {
        "builder": {"id": data.builder_id},
        "buildType": _BUILD_TYPE_V02,
        "materials": data.materials.to_json(),
        "invocation": {
            "configSource": config_source,
            "parameters": data.request,
            "environment": {"platform": data.platform},
        },
        **({"buildConfig": data.build_config} if data.build_config else {}),
        "metadata": {
            "buildInvocationID": data.ref,
            "buildStartedOn": data.started,
            "buildFinishedOn": data.finished,
            "completeness": {
                "parameters": data.has_all_parameters,
                "environment": True,
                "materials": data.materials.is_pinned,
            },
            "reproducible": data.is_reproducible,
            f"{_BUILD_TYPE_V02}#hermetic": data.is_hermetic,
            f"{_BUILD_TYPE_V02}#metadata": data.metadata,
        },
    }


def _to_slsa_v1(data: _ProvenanceData) -> Json:
    build_config = {"buildConfig": data.build_config} if data.build_config else {}
    return {
        "buildDefinition": {
            "buildType": _BUILD_TYPE_V1,
            "externalParameters": {"configSource": data.config_source, "request": data.request},
            "internalParameters": {**build_config, "builderPlatform": data.platform},
            "resolvedDependencies": data.materials.to_json(),
        },
        "runDetails": {
            "builder": {"id": data.builder_id},
            "metadata": {
                "invocationID": data.ref,
                "startedOn": data.started,
                "finishedOn": data.finished,
                "buildkit_metadata": data.metadata,
                "buildkit_hermetic": data.is_hermetic,
                "buildkit_completeness": {
                    "request": data.has_all_parameters,
                    "resolvedDependencies": data.materials.is_pinned,
                },
                "buildkit_reproducible": data.is_reproducible,
            },
        },
    }


def _build_config_source(capture: ProvenanceCapture) -> Json:
    config_source: Json = {"path": capture.dockerfile.filename}
    if capture.context:
        config_source["uri"] = redact_credentials(capture.context)
        if digest := capture.digests.get(capture.context):
            config_source["digest"] = to_digest_set(digest)
    return config_source


def _select_frontend_args(capture: ProvenanceCapture) -> dict[str, str]:
    """Return the frontend attributes that the client set, without credentials."""
    return {
        name: redact_credentials(value)
        for name, value in sorted(capture.attributes.items())
        if name not in _OMITTED_ATTRIBUTES and not name.startswith(_OMITTED_PREFIXES)
    }


def _build_request_parameters(
    capture: ProvenanceCapture,
    arguments: dict[str, str],
    materials: Materials,
    *,
    is_max_mode: bool,
) -> Json:
    request: Json = {"frontend": capture.frontend, "args": arguments}
    if is_max_mode:
        for name, optional_by_id in (("secrets", materials.secrets), ("ssh", materials.ssh_agents)):
            if optional_by_id:
                request[name] = [
                    {"id": key, "optional": value} for key, value in optional_by_id.items()
                ]
    return {**request, "locals": [{"name": name} for name in materials.locals]}


def _map_layers_to_steps(
    llb: LlbDefinition, target: BuildTarget, layers: Sequence[Descriptor]
) -> Json:
    """Return the full layer chain of each step that created a layer, lowest layer first."""
    base_layer_count = len(layers) - len(target.layers)
    if not layers or base_layer_count < 0:
        return {}
    return {
        f"{llb.op_names[step]}:0": [layers[: base_layer_count + number + 1]]
        for number, step in enumerate(target.layers)
        if step in llb.op_names
    }
