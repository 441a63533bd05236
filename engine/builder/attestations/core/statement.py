"""In-toto statements: something said of files or images that are known by their digests.

Source:  the in-toto attestation framework, Statement v1.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

import msgspec
from msgspec import Struct, field

from api.errors import InvalidArgument
from engine.builder.attestations.core.materials import digest_set
from engine.builder.plan.sbom_scan import MAIN_SBOM_NAME

SPDX = "https://spdx.dev/Document"

_STATEMENT = "https://in-toto.io/Statement/v1"
_ENDING = ".json"


class Subject(Struct, frozen=True):
    """A file or an image: a name, and digests by algorithm."""

    name: str
    digest: dict[str, str]


@dataclass(frozen=True, slots=True)
class Attestation:
    """A predicate of some type. `name` is that of its file; `subjects` () means the result."""

    name: str
    predicate_type: str
    predicate: bytes
    subjects: tuple[Subject, ...] = ()


class _Statement(Struct, frozen=True, kw_only=True):
    type: str = field(default=_STATEMENT, name="_type")
    predicate_type: str = field(default="", name="predicateType")
    subject: list[Subject] | None = None
    predicate: msgspec.Raw = msgspec.Raw(b"null")


class _Document(Struct, frozen=True):
    """An SPDX document that is in no statement."""

    version: str = field(default="", name="spdxVersion")


def subject(name: str, digest: str) -> Subject:
    """Return what a statement is about; `digest` is `sha256:<hex>`."""
    return Subject(name, digest_set(digest))


def statement(attestation: Attestation, subjects: Iterable[Subject]) -> bytes:
    """Return an attestation as a document, about `subjects` unless it has its own."""
    return msgspec.json.encode(
        _Statement(
            predicate_type=attestation.predicate_type,
            subject=list(attestation.subjects or subjects),
            predicate=msgspec.Raw(attestation.predicate),
        )
    )


def read_lists(files: dict[str, bytes]) -> list[Attestation]:
    """Return what a generator wrote, by file name; the list of the result itself comes first.

    Errors:  InvalidArgument: a file is no statement about packages.
    """
    found = [_read(name, content) for name, content in files.items() if name.endswith(_ENDING)]
    if not found:
        raise InvalidArgument("the SBOM generator wrote no list of packages")
    return sorted(found, key=lambda each: (each.name.split(".")[0] != MAIN_SBOM_NAME, each.name))


def _read(name: str, content: bytes) -> Attestation:
    try:
        read = msgspec.json.decode(content, type=_Statement)
        if not read.predicate_type and msgspec.json.decode(content, type=_Document).version:
            return Attestation(name, SPDX, content)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise InvalidArgument(f"the SBOM generator's {name[:200]} is unreadable: {error}") from None
    if read.predicate_type != SPDX:
        kind = read.predicate_type[:200]
        raise InvalidArgument(f"the SBOM generator's {name[:200]} is of type {kind!r}, not {SPDX}")
    return Attestation(name, SPDX, bytes(read.predicate), tuple(read.subject or ()))
