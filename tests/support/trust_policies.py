"""Build trust policies for tests."""

from functools import cache

from cryptography.hazmat.primitives.asymmetric import ec

from skep.api.types.distribution.trust import (
    CosignSigner,
    Signer,
    TrustMode,
    TrustPolicy,
    TrustRule,
)
from tests.support.signing import public_pem


@cache
def signer(name):
    """Return a signer with a cosign key of its own."""
    key = public_pem(ec.generate_private_key(ec.SECP256R1()))
    return Signer(Name=name, Cosign=CosignSigner(PublicKey=key))


def policy(rules, signers=()):
    """Return a policy from `{pattern: "MODE SIGNER..."}`. Signers that are not given get a key."""
    parsed = [(pattern, *text.split()) for pattern, text in rules.items()]
    by_name = {name: signer(name) for _, _, *names in parsed for name in names}
    by_name |= {given.Name: given for given in signers}
    return TrustPolicy(
        Signers=[*by_name.values()],
        Rules=[
            TrustRule(Repositories=[pattern], Mode=TrustMode(mode), Signers=names)
            for pattern, mode, *names in parsed
        ],
    )
