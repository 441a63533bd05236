"""Provenance: what it tells, and what it must not tell."""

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
from engine.core.images.manifest import Descriptor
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


def made(
    text: str, attributes: Mapping[str, str] | None = None, **fields: Any
) -> ProvenanceCapture:
    """Return the recipe of a Dockerfile that began a second after 1970."""
    plan, images = make_plan_with_images(text, build_args={"VERSION": "7"})
    fields.setdefault("attributes", attributes or {})
    return ProvenanceCapture(
        ref="build7", frontend="dockerfile.v0", dockerfile=parse_dockerfile(text.encode()),
        steps=plan.steps, images=images, machine=MACHINE, begun_ns=SECOND_NS, **fields,
    )  # fmt: skip


def target(text: str) -> BuildTarget:
    """Return the only image of a Dockerfile."""
    [found] = make_plan_with_images(text, build_args={"VERSION": "7"})[0].targets
    return found


def told(text: str, capture: ProvenanceCapture, **options: Any) -> Any:
    """Return a provenance as programs read it."""
    layers = [Descriptor(digest=f"sha256:{n}", size=n) for n in range(3)]
    found = build_provenance(
        capture, target(text), ProvenanceOptions(**options), 2 * SECOND_NS, layers
    )
    found.get("buildConfig", {}).pop("digestMapping", None)  # ids change with each new option
    return json.loads(json.dumps(found, default=lambda each: {"digest": each.digest}))


@pytest.mark.parametrize(
    ("name", "options"),
    [
        ("min-v1", {"version": "v1"}),
        ("max-v0.2", {"is_full": True, "builder_id": "https://ci/7", "is_reproducible": True}),
    ],
)
def test_forms_are_those_of_slsa(name: str, options: Any) -> None:
    """Source: BuildKit's documentation, "SLSA definitions"."""
    digests = {"https://ann:pw@files.example/tool.tar": "sha256:77"}

    found = told(DOCKERFILE, made(DOCKERFILE, ATTRIBUTES, digests=digests), **options)

    golden = json.loads((DATA / f"{name}.json").read_text())
    assert golden == found


@pytest.mark.parametrize("version", ["v0.2", "v1"])
def test_nothing_private_is_told_unless_asked_for(version: str) -> None:
    capture = made(DOCKERFILE, ATTRIBUTES)

    small = json.dumps(told(DOCKERFILE, capture, version=version))
    full = json.dumps(told(DOCKERFILE, capture, version=version, is_full=True))

    assert not [word for word in ("VERSION", "owner", "token", "make") if word in small]
    assert not [word for word in ("ann:", "pw@", "secret@") if word in small + full]


def test_repository_is_the_source_of_all_and_complete() -> None:
    address = "https://git.example/repo.git#main"
    text = "FROM scratch\nCOPY f /\n"
    capture = made(text, context=address, is_local_file=False, digests={address: "sha1:4b22"})

    found = told(text, capture)

    source = {"uri": address, "digest": {"sha1": "4b22"}}
    assert [source] == found["materials"]
    assert {**source, "entryPoint": "Dockerfile"} == found["invocation"]["configSource"]
    assert found["metadata"]["completeness"]["materials"]
    assert found["metadata"]["https://mobyproject.org/buildkit@v1#hermetic"]


def test_materials_of_another_build_are_those_of_this_one() -> None:
    base = made("FROM alpine\nRUN --network=none true\n")
    text = "FROM base\n"
    plan, images = make_plan_with_images(text, named_contexts={"base": "input:0"})
    capture = made(text, inputs={"0": (base, target("FROM alpine\nRUN --network=none true\n"))})
    capture = ProvenanceCapture(**{**fields_of(capture), "steps": plan.steps, "images": images})

    found = build_provenance(capture, plan.targets[0], ProvenanceOptions(), 0)

    assert ["pkg:docker/alpine@latest?platform=linux%2Famd64"] == [
        each["uri"] for each in found["materials"]
    ]


def fields_of(capture: ProvenanceCapture) -> dict[str, Any]:
    """Return a recipe's fields by name."""
    return {name: getattr(capture, name) for name in capture.__slots__}
