"""SLSA provenance: its content, and the private data that it must omit."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from engine.builder.attestations.core.capture import ProvenanceCapture
from engine.builder.attestations.core.options import ProvenanceOptions
from engine.builder.attestations.core.provenance import build_provenance
from engine.builder.dockerfile.parse import parse_dockerfile
from engine.builder.plan.steps import BuildTarget
from skep.registry.core.manifest import Descriptor
from tests.unit.engine.builder.plan.plans import MACHINE, make_plan_with_images

DATA = Path(__file__).parents[5] / "data" / "provenance"
SECOND_NS = 10**9
DOCKERFILE = """FROM alpine:3.17 AS build
ARG VERSION
ADD https://ann:pw@files.example/tool.tar /tool
RUN --mount=type=secret,id=token --mount=type=ssh,required --mount=type=cache,target=/c make
FROM scratch
COPY --from=build --chown=1:1 /out /bin
COPY <<EOF /text
words
EOF
WORKDIR /bin
"""
ATTRIBUTES = {
    "attest:provenance": "mode=max",
    "build-arg:VERSION": "7",
    "build-arg:http_proxy": "http://ann:secret@proxy:3128",
    "filename": "Dockerfile",
    "image-resolve-mode": "local",
    "label:owner": "ann",
    "target": "last",
    "vcs:revision": "4b220de5",
    "vcs:source": "https://ann:secret@git.example/repo.git",
}


def make_capture(
    text: str, attributes: Mapping[str, str] | None = None, **fields: Any
) -> ProvenanceCapture:
    """Return the capture of a build that started one second after the epoch."""
    plan, images = make_plan_with_images(text, build_args={"VERSION": "7"})
    fields.setdefault("attributes", attributes or {})
    return ProvenanceCapture(
        ref="build7", frontend="dockerfile.v0", dockerfile=parse_dockerfile(text.encode()),
        steps=plan.steps, images=images, build_platform=MACHINE, started_ns=SECOND_NS, **fields,
    )  # fmt: skip


def plan_target(text: str) -> BuildTarget:
    """Return the only image of a Dockerfile."""
    [target] = make_plan_with_images(text, build_args={"VERSION": "7"})[0].targets
    return target


def render_provenance(text: str, capture: ProvenanceCapture, **options: Any) -> Any:
    """Return a provenance as decoded JSON."""
    layers = [Descriptor(digest=f"sha256:{n}", size=n) for n in range(3)]
    provenance = build_provenance(
        capture, plan_target(text), ProvenanceOptions(**options), 2 * SECOND_NS, layers
    )
    provenance.get("buildConfig", {}).pop("digestMapping", None)  # ids change with each new option
    return json.loads(json.dumps(provenance, default=lambda layer: {"digest": layer.digest}))


@pytest.mark.parametrize(
    ("name", "options"),
    [
        ("min-v1", {"version": "v1"}),
        ("max-v0.2", {"is_max_mode": True, "builder_id": "https://ci/7", "is_reproducible": True}),
    ],
)
def test_provenance_matches_slsa_golden_file(name: str, options: Any) -> None:
    """Source: BuildKit's documentation, "SLSA definitions"."""
    digests = {"https://ann:pw@files.example/tool.tar": "sha256:77"}

    provenance = render_provenance(
        DOCKERFILE, make_capture(DOCKERFILE, ATTRIBUTES, digests=digests), **options
    )

    golden = json.loads((DATA / f"{name}.json").read_text())
    assert golden == provenance


@pytest.mark.parametrize("version", ["v0.2", "v1"])
def test_min_mode_omits_private_data_and_no_mode_leaks_credentials(version: str) -> None:
    capture = make_capture(DOCKERFILE, ATTRIBUTES)

    minimal = json.dumps(render_provenance(DOCKERFILE, capture, version=version))
    full = json.dumps(render_provenance(DOCKERFILE, capture, version=version, is_max_mode=True))

    assert not [word for word in ("VERSION", "owner", "token", "make") if word in minimal]
    assert not [word for word in ("ann:", "pw@", "secret@") if word in minimal + full]


def test_git_context_is_config_source_and_complete_material() -> None:
    url = "https://git.example/repo.git#main"
    text = "FROM scratch\nCOPY f /\n"
    capture = make_capture(text, context=url, is_local_dockerfile=False, digests={url: "sha1:4b22"})

    provenance = render_provenance(text, capture)

    source = {"uri": url, "digest": {"sha1": "4b22"}}
    assert provenance["materials"] == [source]
    assert provenance["invocation"]["configSource"] == {**source, "entryPoint": "Dockerfile"}
    assert provenance["metadata"]["completeness"]["materials"]
    assert provenance["metadata"]["https://mobyproject.org/buildkit@v1#hermetic"]


def test_materials_of_input_build_are_included() -> None:
    base = make_capture("FROM alpine\nRUN --network=none true\n")
    text = "FROM base\n"
    plan, images = make_plan_with_images(text, named_contexts={"base": "input:0"})
    capture = make_capture(
        text, inputs={"0": (base, plan_target("FROM alpine\nRUN --network=none true\n"))}
    )
    capture = ProvenanceCapture(**{**fields_of(capture), "steps": plan.steps, "images": images})

    provenance = build_provenance(capture, plan.targets[0], ProvenanceOptions(), 0)

    assert [material["uri"] for material in provenance["materials"]] == [
        "pkg:docker/alpine@latest?platform=linux%2Famd64"
    ]


def fields_of(capture: ProvenanceCapture) -> dict[str, Any]:
    """Return a capture's fields by name."""
    return {name: getattr(capture, name) for name in capture.__slots__}
