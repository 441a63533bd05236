"""Encode and parse in-toto statements, which bind a provenance or an SBOM to its subjects.

Source:  the in-toto attestation framework, Statement v1.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

import msgspec
from msgspec import Struct, field

from engine.builder.attestations.core.materials import to_digest_set
from engine.builder.plan.sbom_scan import MAIN_SBOM_NAME
from skep.api.errors import InvalidArgument

SPDX_PREDICATE_TYPE = "https://spdx.dev/Document"

_STATEMENT_TYPE = "https://in-toto.io/Statement/v1"
_SUFFIX = ".json"


class Subject(Struct, frozen=True):
    """The file or image that a statement describes: its name, and its digests by algorithm."""

    name: str
    digest: dict[str, str]


@dataclass(frozen=True, slots=True)
class Attestation:
    """An in-toto predicate, such as a provenance or an SBOM, and its type.

    `name` is the file name. If `subjects` is empty, the subject is the build result.
    """

    name: str
    predicate_type: str
    predicate: bytes
    subjects: tuple[Subject, ...] = ()


class _InTotoStatement(Struct, frozen=True, kw_only=True):
    type: str = field(default=_STATEMENT_TYPE, name="_type")
    predicate_type: str = field(default="", name="predicateType")
    subject: list[Subject] | None = None
    predicate: msgspec.Raw = msgspec.Raw(b"null")


class _SpdxDocument(Struct, frozen=True):
    """A bare SPDX document, not wrapped in a statement."""

    version: str = field(default="", name="spdxVersion")


def to_subject(name: str, digest: str) -> Subject:
    """Return the subject of a statement; `digest` is `sha256:<hex>`."""
    return Subject(name, to_digest_set(digest))


def encode_statement(attestation: Attestation, subjects: Iterable[Subject]) -> bytes:
    """Encode an attestation as an in-toto statement.

    `subjects` are used only if the attestation has no subjects of its own.
    """
    return msgspec.json.encode(
        _InTotoStatement(
            predicate_type=attestation.predicate_type,
            subject=list(attestation.subjects or subjects),
            predicate=msgspec.Raw(attestation.predicate),
        )
    )


def parse_sboms(files: dict[str, bytes]) -> list[Attestation]:
    """Parse the files that an SBOM generator wrote. The SBOM of the build result comes first.

    Errors:  InvalidArgument if a file is not an SPDX document or statement.
    """
    sboms = [
        _parse_sbom(name, content) for name, content in files.items() if name.endswith(_SUFFIX)
    ]
    if not sboms:
        raise InvalidArgument("the SBOM generator produced no SPDX document")
    return sorted(sboms, key=lambda sbom: (sbom.name.split(".")[0] != MAIN_SBOM_NAME, sbom.name))


def _parse_sbom(name: str, content: bytes) -> Attestation:
    try:
        statement = msgspec.json.decode(content, type=_InTotoStatement)
        if (
            not statement.predicate_type
            and msgspec.json.decode(content, type=_SpdxDocument).version
        ):
            return Attestation(name, SPDX_PREDICATE_TYPE, content)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise InvalidArgument(f"the SBOM generator's {name[:200]} is malformed: {error}") from None
    if statement.predicate_type != SPDX_PREDICATE_TYPE:
        kind = statement.predicate_type[:200]
        raise InvalidArgument(
            f"the SBOM generator's {name[:200]} is of type {kind!r}, not {SPDX_PREDICATE_TYPE}"
        )
    return Attestation(
        name, SPDX_PREDICATE_TYPE, bytes(statement.predicate), tuple(statement.subject or ())
    )
