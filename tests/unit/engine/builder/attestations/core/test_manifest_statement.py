"""In-toto statements, and the output of SBOM generators."""

from __future__ import annotations

import json

import pytest

from engine.builder.attestations.core.manifest import (
    SPDX_PREDICATE_TYPE,
    Attestation,
    create_attestation_manifest,
    encode_statement,
    parse_sboms,
    to_oci_manifest,
    to_subject,
)
from engine.images.core.push_plan import build_manifest
from skep.api.errors import InvalidArgument
from skep.registry.core.digest import digest_of

SBOM = b'{"spdxVersion":"SPDX-2.3","packages":[]}'


def generator_statement(kind: str = SPDX_PREDICATE_TYPE, subjects: str = "null") -> bytes:
    """Return a statement as a generator writes it."""
    head = f'"_type":"https://in-toto.io/Statement/v0.1","predicateType":"{kind}"'
    return f'{{{head},"subject":{subjects},"predicate":{SBOM.decode()}}}'.encode()


def test_statement_has_the_image_as_subject() -> None:
    image = to_subject("pkg:docker/a@1", "sha256:77")

    statement = json.loads(
        encode_statement(Attestation("sbom.json", SPDX_PREDICATE_TYPE, SBOM), [image])
    )

    assert {
        "_type": "https://in-toto.io/Statement/v1",
        "predicateType": SPDX_PREDICATE_TYPE,
        "subject": [{"name": "pkg:docker/a@1", "digest": {"sha256": "77"}}],
        "predicate": json.loads(SBOM),
    } == statement


def test_sbom_of_the_result_comes_first() -> None:
    files = {
        "sbom-build.spdx.json": generator_statement(),
        "sbom.spdx.json": SBOM,
        "log.txt": b"no list",
    }

    sboms = parse_sboms(files)

    assert [sbom.name for sbom in sboms] == ["sbom.spdx.json", "sbom-build.spdx.json"]
    assert [sbom.predicate for sbom in sboms] == [SBOM, SBOM]


def test_statement_keeps_its_own_subjects() -> None:
    own = '[{"name":"bin/a","digest":{"sha256":"1"}}]'

    [sbom] = parse_sboms({"sbom.json": generator_statement(subjects=own)})

    assert json.loads(own) == json.loads(encode_statement(sbom, []))["subject"]


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({}, "produced no SPDX document"),
        ({"a.json": b"{"}, "a.json is malformed"),
        (
            {"a.json": generator_statement("https://slsa.dev/provenance/v1")},
            "not https://spdx.dev/Document",
        ),
    ],
)
def test_invalid_generator_output_is_rejected(files: dict[str, bytes], message: str) -> None:
    with pytest.raises(InvalidArgument, match=message):
        parse_sboms(files)


def test_manifest_lists_statements_by_their_type() -> None:
    """Source: BuildKit's documentation, "Image attestation storage"."""
    image = to_subject("pkg:docker/a@1", "sha256:77")

    manifest, [config, document] = create_attestation_manifest(
        [Attestation("s", SPDX_PREDICATE_TYPE, SBOM)], [image]
    )

    [layer] = manifest.layers
    assert layer.mediaType == "application/vnd.in-toto+json"
    assert layer.annotations == {"in-toto.io/predicate-type": SPDX_PREDICATE_TYPE}
    assert [digest_of(config), digest_of(document)] == [manifest.config.digest, layer.digest]
    assert {
        "architecture": "unknown",
        "os": "unknown",
        "config": {},
        "rootfs": {"type": "layers", "diff_ids": [layer.digest]},
    } == json.loads(config)


def test_docker_manifest_converts_to_oci_media_types() -> None:
    blob = "sha256:" + "1" * 64, 1

    docker, oci = (
        build_manifest(blob, [blob], ["gzip"], is_oci=is_oci) for is_oci in (False, True)
    )

    assert oci == to_oci_manifest(docker) == to_oci_manifest(oci)
