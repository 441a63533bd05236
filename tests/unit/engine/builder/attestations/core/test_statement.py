"""Statements, and what generators of package lists write."""

from __future__ import annotations

import json

import pytest

from api.errors import InvalidArgument
from engine.builder.attestations.core.manifest import attestation_manifest, in_oci_form
from engine.builder.attestations.core.statement import (
    SPDX,
    Attestation,
    read_lists,
    statement,
    subject,
)
from engine.core.images.digest import digest_of
from engine.core.images.push_plan import build_manifest

LIST = b'{"spdxVersion":"SPDX-2.3","packages":[]}'


def stated(kind: str = SPDX, subjects: str = "null") -> bytes:
    """Return a statement as a generator writes it."""
    head = f'"_type":"https://in-toto.io/Statement/v0.1","predicateType":"{kind}"'
    return f'{{{head},"subject":{subjects},"predicate":{LIST.decode()}}}'.encode()


def test_statement_is_about_what_was_built() -> None:
    image = subject("pkg:docker/a@1", "sha256:77")

    found = json.loads(statement(Attestation("sbom.json", SPDX, LIST), [image]))

    assert {
        "_type": "https://in-toto.io/Statement/v1",
        "predicateType": SPDX,
        "subject": [{"name": "pkg:docker/a@1", "digest": {"sha256": "77"}}],
        "predicate": json.loads(LIST),
    } == found


def test_list_of_the_result_comes_first() -> None:
    files = {"sbom-build.spdx.json": stated(), "sbom.spdx.json": LIST, "log.txt": b"no list"}

    found = read_lists(files)

    assert ["sbom.spdx.json", "sbom-build.spdx.json"] == [each.name for each in found]
    assert [LIST, LIST] == [each.predicate for each in found]


def test_own_subjects_stay() -> None:
    own = '[{"name":"bin/a","digest":{"sha256":"1"}}]'

    [found] = read_lists({"sbom.json": stated(subjects=own)})

    assert json.loads(own) == json.loads(statement(found, []))["subject"]


@pytest.mark.parametrize(
    ("files", "message"),
    [
        ({}, "wrote no list of packages"),
        ({"a.json": b"{"}, "a.json is unreadable"),
        ({"a.json": stated("https://slsa.dev/provenance/v1")}, "not https://spdx.dev/Document"),
    ],
)
def test_other_files_are_refused(files: dict[str, bytes], message: str) -> None:
    with pytest.raises(InvalidArgument, match=message):
        read_lists(files)


def test_manifest_lists_statements_by_their_type() -> None:
    """Source: BuildKit's documentation, "Image attestation storage"."""
    image = subject("pkg:docker/a@1", "sha256:77")

    manifest, [config, document] = attestation_manifest([Attestation("s", SPDX, LIST)], [image])

    [layer] = manifest.layers
    assert "application/vnd.in-toto+json" == layer.mediaType
    assert {"in-toto.io/predicate-type": SPDX} == layer.annotations
    assert [digest_of(config), digest_of(document)] == [manifest.config.digest, layer.digest]
    assert {
        "architecture": "unknown",
        "os": "unknown",
        "config": {},
        "rootfs": {"type": "layers", "diff_ids": [layer.digest]},
    } == json.loads(config)


def test_image_beside_attestations_has_the_media_types_of_oci() -> None:
    blob = "sha256:" + "1" * 64, 1

    docker, oci = (build_manifest(blob, [blob], ["gzip"], is_oci=each) for each in (False, True))

    assert oci == in_oci_form(docker) == in_oci_form(oci)
