"""Content digests: `algorithm:hex`.

Digests that Skep computes are canonical (sha256). Pulled or loaded content keeps its original
digest.
Source:  OCI image spec, descriptor.md, "Digests".
"""

from __future__ import annotations

import hashlib

from skep.api.references import is_digest

CANONICAL_ALGORITHM = "sha256"


def digest_of(content: bytes, algorithm: str = CANONICAL_ALGORITHM) -> str:
    """Return the digest of some content."""
    return f"{algorithm}:{hashlib.new(algorithm, content).hexdigest()}"


def is_canonical(text: str) -> bool:
    """Return whether the text is `sha256:` followed by 64 hex digits."""
    return text.startswith(f"{CANONICAL_ALGORITHM}:") and is_digest(text)


def algorithm_of(digest: str | None) -> str:
    """Return the algorithm of a digest, or the canonical algorithm if `digest` is None."""
    return digest.partition(":")[0] if digest else CANONICAL_ALGORITHM


def hex_of(digest: str) -> str:
    """Return the hex part of a digest."""
    return digest.partition(":")[2]


def layout_blob_path(digest: str) -> str:
    """Return a blob's path in an OCI image layout."""
    return f"blobs/{algorithm_of(digest)}/{hex_of(digest)}"


def parse_blob_path_algorithm(name: str) -> str:
    """Return the digest algorithm in a blob path, or the canonical algorithm for any other path."""
    algorithm, _, hex_digits = name.removeprefix("blobs/").partition("/")
    is_blob = name.startswith("blobs/") and is_digest(f"{algorithm}:{hex_digits}")
    return algorithm if is_blob else CANONICAL_ALGORITHM
