"""Parse the frontend attributes `attest:provenance` and `attest:sbom`."""

from __future__ import annotations

import csv
from collections.abc import Mapping
from dataclasses import dataclass

from skep.api.errors import InvalidArgument
from skep.api.go_text import parse_bool

DEFAULT_GENERATOR = "docker/buildkit-syft-scanner:stable-1"

_PREFIXES = ("attest:", "build-arg:BUILDKIT_ATTEST_")
_IS_MAX_BY_MODE = {"": False, "min": False, "max": True, "full": True}
_VERSIONS = {"": "v0.2", "v0.2": "v0.2", "v1": "v1"}
_PROVENANCE_KEYS = frozenset({"mode", "version", "builder-id", "reproducible", "inline-only"})
_SBOM_KEYS = frozenset({"generator"})
_COMMON_KEYS = frozenset({"disabled", "type"})


@dataclass(frozen=True, slots=True, kw_only=True)
class ProvenanceOptions:
    """Options of a provenance attestation.

    `is_max_mode` (`mode=max`) adds the build arguments, the Dockerfile and the steps. `version` is
    the SLSA version, "v0.2" or "v1". With `is_inline_only`, the provenance is only attached to
    images and never written as a separate file; buildx requests this by default.
    """

    is_max_mode: bool = False
    version: str = "v0.2"
    builder_id: str = ""
    is_reproducible: bool = False
    is_inline_only: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class AttestationOptions:
    """The attestations that a client requests.

    `sbom_generator` is the scanner image, "" for no SBOM. `unknown` lists unrecognized options.
    """

    provenance: ProvenanceOptions | None = None
    sbom_generator: str = ""
    unknown: tuple[str, ...] = ()


def parse_attestations(attributes: Mapping[str, str]) -> AttestationOptions:
    """Parse the attestation options in frontend attributes. Errors: InvalidArgument."""
    provenance, generator, unknown = None, "", []
    for name, text in _select_attestation_attributes(attributes).items():
        options = _parse_options(name, text)
        if _parse_bool(options, "disabled"):
            continue
        match name:
            case "provenance":
                provenance, valid_keys = _parse_provenance(options), _PROVENANCE_KEYS
            case "sbom":
                generator, valid_keys = options.get("generator") or DEFAULT_GENERATOR, _SBOM_KEYS
            case _:
                unknown.append(name)
                continue
        unknown += [f"{name}:{key}" for key in options if key not in valid_keys | _COMMON_KEYS]
    return AttestationOptions(
        provenance=provenance, sbom_generator=generator, unknown=tuple(unknown)
    )


def _select_attestation_attributes(attributes: Mapping[str, str]) -> dict[str, str]:
    return {
        name.removeprefix(prefix).lower(): text
        for prefix in _PREFIXES
        for name, text in attributes.items()
        if name.startswith(prefix)
    }


def _parse_options(name: str, text: str) -> dict[str, str]:
    try:
        fields = next(csv.reader([text], strict=True), [])
    except csv.Error as error:
        raise InvalidArgument(f"invalid attestation {name}: {error}") from None
    pairs = (field.partition("=") for field in fields if field)
    return {key.strip().lower(): value for key, _, value in pairs}


def _parse_provenance(options: Mapping[str, str]) -> ProvenanceOptions:
    mode, version = options.get("mode", ""), options.get("version", "")
    if mode not in _IS_MAX_BY_MODE:
        raise InvalidArgument(f'invalid mode "{mode[:64]}" for provenance: must be min or max')
    if version not in _VERSIONS:
        raise InvalidArgument(
            f"invalid provenance SLSA version: {version[:64]}: must be v0.2 or v1"
        )
    return ProvenanceOptions(
        is_max_mode=_IS_MAX_BY_MODE[mode],
        version=_VERSIONS[version],
        builder_id=options.get("builder-id", ""),
        is_reproducible=_parse_bool(options, "reproducible"),
        is_inline_only=_parse_bool(options, "inline-only"),
    )


def _parse_bool(options: Mapping[str, str], name: str) -> bool:
    text = options.get(name, "false")
    value = parse_bool(text)
    if value is None:
        raise InvalidArgument(f'invalid value for {name}: "{text[:64]}" is neither true nor false')
    return value
