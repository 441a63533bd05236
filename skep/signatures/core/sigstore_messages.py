"""The messages between a Skep process and its child that runs the library `sigstore`."""

from __future__ import annotations

from msgspec import Struct, field

from skep.api.types.signers import SigstoreInstance


class BundleCheck(Struct, frozen=True, kw_only=True):
    """The question whether a bundle proves that the holder of `certificate` signed `payload`.

    The parent has read both from the bundle with its own parser. The child compares them with its
    own reading, so a bundle that two parsers read differently is rejected.
    """

    bundle: bytes
    certificate: bytes
    payload: bytes
    is_dsse: bool


class SigstoreRequest(Struct, frozen=True, kw_only=True):
    """The child's input: bundles to verify against the trusted root of one instance."""

    instance: SigstoreInstance
    cache_dir: str
    now_s: float
    checks: list[BundleCheck]


class SigstoreResponse(Struct, frozen=True, kw_only=True):
    """The child's output.

    `reasons` has an entry for each check: None if the bundle is valid. It is empty if there is an
    `error`, which means that no trusted root is available.
    """

    reasons: list[str | None] = field(default_factory=list)
    error: str = ""
    warning: str = ""
