"""What clients ask for when they want attestations."""

from __future__ import annotations

import pytest

from api.errors import InvalidArgument
from engine.builder.attestations.core.options import (
    DEFAULT_GENERATOR,
    AttestationOptions,
    ProvenanceOptions,
    parse_attestations,
)


def test_buildx_asks_for_a_small_provenance_of_every_build() -> None:
    found = parse_attestations({"attest:provenance": "mode=min,inline-only=true", "target": "x"})

    assert AttestationOptions(provenance=ProvenanceOptions(is_inline_only=True)) == found


def test_options_are_read() -> None:
    asked = "mode=max,version=v1,builder-id=https://ci/7,reproducible=true"

    found = parse_attestations({"attest:provenance": asked, "attest:sbom": "generator=mine:1"})

    wanted = ProvenanceOptions(
        is_full=True, version="v1", builder_id="https://ci/7", is_reproducible=True
    )
    assert AttestationOptions(provenance=wanted, sbom_generator="mine:1") == found


@pytest.mark.parametrize("text", ["", "disabled=false"])
def test_list_of_packages_has_a_generator_without_a_word(text: str) -> None:
    assert DEFAULT_GENERATOR == parse_attestations({"attest:sbom": text}).sbom_generator


def test_disabled_ones_are_none() -> None:
    found = parse_attestations({"attest:sbom": "disabled=true", "attest:provenance": "disabled=1"})

    assert AttestationOptions() == found


def test_what_means_nothing_is_named() -> None:
    found = parse_attestations({"attest:signature": "", "attest:provenance": "mode=min,colour=red"})

    assert ("signature", "provenance:colour") == found.unknown


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("mode=most", 'invalid mode "most"'),
        ("version=v3", "invalid provenance SLSA version: v3"),
        ("reproducible=perhaps", 'invalid value for reproducible: "perhaps"'),
        ('"mode=max', "invalid attestation provenance"),
    ],
)
def test_wrong_values_are_refused(text: str, message: str) -> None:
    with pytest.raises(InvalidArgument, match=message):
        parse_attestations({"attest:provenance": text})
