"""Check that a spec fits into the Raft log: its integers have 64 bits, and its size is limited."""

from __future__ import annotations

import msgspec
from msgspec import Struct

from skep.api.cluster_errors import InvalidSpec

SPEC_LIMIT_BYTES = 1_200_000


def check_storable(spec: Struct) -> None:
    """Reject a spec that managers cannot replicate. Errors: InvalidSpec."""
    try:
        size_bytes = len(msgspec.msgpack.encode(spec))
    except (OverflowError, UnicodeEncodeError) as error:
        raise InvalidSpec(f"a value of the spec cannot be stored: {error}") from error
    if size_bytes > SPEC_LIMIT_BYTES:
        raise InvalidSpec(
            f"the spec is too large: {size_bytes} bytes, the limit is {SPEC_LIMIT_BYTES}"
        )
