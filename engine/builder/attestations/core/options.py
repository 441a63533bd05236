"""The attestations that a client asks for: attributes `attest:provenance` and `attest:sbom`."""

from __future__ import annotations

import csv
from collections.abc import Mapping
from dataclasses import dataclass

from api.errors import InvalidArgument
from api.go_text import read_bool

DEFAULT_GENERATOR = "docker/buildkit-syft-scanner:stable-1"

_PREFIXES = ("attest:", "build-arg:BUILDKIT_ATTEST_")
_FULL_MODES = {"": False, "min": False, "max": True, "full": True}
_VERSIONS = {"": "v0.2", "v0.2": "v0.2", "v1": "v1"}
_PROVENANCE = frozenset({"mode", "version", "builder-id", "reproducible", "inline-only"})
_SBOM = frozenset({"generator"})
_COMMON = frozenset({"disabled", "type"})


@dataclass(frozen=True, slots=True, kw_only=True)
class ProvenanceOptions:
    """What a provenance shall tell.

    `is_full` adds build arguments, the Dockerfile and the steps (`mode=max`); `version` is that of
    SLSA's form, "v0.2" or "v1". `is_inline_only`: wanted where an image travels with it, not as a
    file of its own; buildx asks for one like this without a word of the user.
    """

    is_full: bool = False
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
    """Return what a frontend's attributes ask for. Errors: InvalidArgument (a value)."""
    provenance, generator, unknown = None, "", []
    for name, text in _asked(attributes).items():
        options = _options(name, text)
        if _flag(options, "disabled"):
            continue
        match name:
            case "provenance":
                provenance, known = _provenance(options), _PROVENANCE
            case "sbom":
                generator, known = options.get("generator") or DEFAULT_GENERATOR, _SBOM
            case _:
                unknown.append(name)
                continue
        unknown += [f"{name}:{each}" for each in options if each not in known | _COMMON]
    return AttestationOptions(
        provenance=provenance, sbom_generator=generator, unknown=tuple(unknown)
    )


def _asked(attributes: Mapping[str, str]) -> dict[str, str]:
    return {
        name.removeprefix(prefix).lower(): text
        for prefix in _PREFIXES
        for name, text in attributes.items()
        if name.startswith(prefix)
    }


def _options(name: str, text: str) -> dict[str, str]:
    try:
        fields = next(csv.reader([text], strict=True), [])
    except csv.Error as error:
        raise InvalidArgument(f"invalid attestation {name}: {error}") from None
    pairs = (field.partition("=") for field in fields if field)
    return {key.strip().lower(): value for key, _, value in pairs}


def _provenance(options: Mapping[str, str]) -> ProvenanceOptions:
    mode, version = options.get("mode", ""), options.get("version", "")
    if mode not in _FULL_MODES:
        raise InvalidArgument(f'invalid mode "{mode[:64]}" of the provenance: it is min or max')
    if version not in _VERSIONS:
        raise InvalidArgument(f"invalid provenance SLSA version: {version[:64]}: it is v0.2 or v1")
    return ProvenanceOptions(
        is_full=_FULL_MODES[mode],
        version=_VERSIONS[version],
        builder_id=options.get("builder-id", ""),
        is_reproducible=_flag(options, "reproducible"),
        is_inline_only=_flag(options, "inline-only"),
    )


def _flag(options: Mapping[str, str], name: str) -> bool:
    text = options.get(name, "false")
    found = read_bool(text)
    if found is None:
        raise InvalidArgument(f'invalid value for {name}: "{text[:64]}" is neither true nor false')
    return found
