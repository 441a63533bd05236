"""Attestation options in frontend attributes."""

from __future__ import annotations

import pytest

from engine.builder.attestations.core.options import (
    DEFAULT_GENERATOR,
    AttestationOptions,
    ProvenanceOptions,
    parse_attestations,
)
from skep.api.errors import InvalidArgument


def test_buildx_default_is_min_inline_only_provenance() -> None:
    options = parse_attestations({"attest:provenance": "mode=min,inline-only=true", "target": "x"})

    assert options == AttestationOptions(provenance=ProvenanceOptions(is_inline_only=True))


def test_provenance_and_sbom_options_are_parsed() -> None:
    text = "mode=max,version=v1,builder-id=https://ci/7,reproducible=true"

    options = parse_attestations({"attest:provenance": text, "attest:sbom": "generator=mine:1"})

    expected = ProvenanceOptions(
        is_max_mode=True, version="v1", builder_id="https://ci/7", is_reproducible=True
    )
    assert options == AttestationOptions(provenance=expected, sbom_generator="mine:1")


@pytest.mark.parametrize("text", ["", "disabled=false"])
def test_sbom_uses_the_default_generator(text: str) -> None:
    assert parse_attestations({"attest:sbom": text}).sbom_generator == DEFAULT_GENERATOR


def test_disabled_attestations_are_omitted() -> None:
    options = parse_attestations(
        {"attest:sbom": "disabled=true", "attest:provenance": "disabled=1"}
    )

    assert options == AttestationOptions()


def test_unknown_options_are_listed() -> None:
    options = parse_attestations(
        {"attest:signature": "", "attest:provenance": "mode=min,colour=red"}
    )

    assert options.unknown == ("signature", "provenance:colour")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("mode=most", 'invalid mode "most"'),
        ("version=v3", "invalid provenance SLSA version: v3"),
        ("reproducible=perhaps", 'invalid value for reproducible: "perhaps"'),
        ('"mode=max', "invalid attestation provenance"),
    ],
)
def test_invalid_values_are_rejected(text: str, message: str) -> None:
    with pytest.raises(InvalidArgument, match=message):
        parse_attestations({"attest:provenance": text})
