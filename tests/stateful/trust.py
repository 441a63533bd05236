"""A trust policy on the simulated cluster. Only the repository `signed` must have signatures."""

from __future__ import annotations

from contextlib import suppress

from manager.trust.policy import NoTrustPolicy, apply_policy, remove_policy
from tests.stateful.cluster import Cluster
from tests.support.trust_policies import policy

SIGNERS = ("release", "vendor")


def set_signer(cluster: Cluster, signer: str | None) -> None:
    """Accept one signer, and warn of all other images; or remove the policy."""
    if signer is None:
        with suppress(NoTrustPolicy):
            cluster.call(remove_policy(cluster.env))
    else:
        rules = {"signed": f"refuse {signer}", "*": f"warn {signer}"}
        cluster.call(apply_policy(cluster.env, policy(rules)))
