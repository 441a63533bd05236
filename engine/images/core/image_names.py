"""Validate new image tags."""

from __future__ import annotations

from skep.api.errors import InvalidArgument
from skep.api.references import Reference, parse_normalized

_DIGEST_ALGORITHM = "sha256"


def parse_new_tag(repository: str, tag: str) -> Reference:
    """Return the reference for a new tag in a repository; the default tag is `latest`.

    Errors:  InvalidArgument if the name is invalid or contains a digest.
    """
    reference = parse_normalized(repository)
    if reference.digest:
        raise InvalidArgument("refusing to create a tag with a digest reference")
    if tag:
        reference = reference.with_tag(tag)
    return check_not_ambiguous(reference).with_default_tag()


def check_not_ambiguous(reference: Reference) -> Reference:
    """Reject the repository `sha256`, which looks like an image id. Errors: InvalidArgument."""
    if reference.familiar_name == _DIGEST_ALGORITHM:
        raise InvalidArgument("refusing to create an ambiguous tag using digest algorithm as name")
    return reference
