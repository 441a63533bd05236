"""Validate a trust policy for this installation."""

from __future__ import annotations

from skep.api.types.trust import TrustPolicy
from skep.signatures.core.policy import validate_policy
from skep.signatures.keyless.process import check_installed


def validate_installed_policy(policy: TrustPolicy) -> TrustPolicy:
    """Return a normalized policy.

    Errors:  InvalidArgument; Unsupported if a signer needs a library that is not installed.
    """
    validated = validate_policy(policy)
    if validated.has_keyless_signer:
        check_installed()
    return validated
