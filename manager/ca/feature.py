"""Register the loops that rotate the root CA, expire join tokens, and renew certificates."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from typing import Final

from manager.ca.dates import renew_postdated_certificates
from manager.ca.expire_join_tokens import JoinTokenLoop
from manager.ca.issuer import Issuer
from manager.ca.rotate_ca import RootRotationLoop
from manager.feature import FeatureEnv, ManagerFeature
from manager.loops.term import Term


@dataclass(frozen=True, kw_only=True)
class IssuerEnv(FeatureEnv):
    """The environment with the signer of certificates."""

    issuer: Issuer


def _start_term(term: Term, env: IssuerEnv) -> None:
    term.add_loop("root rotation", RootRotationLoop(term.store, env.issuer).run)
    term.add_loop("join tokens", JoinTokenLoop(term.store, term.clock, env.issuer).run)
    renew = partial(renew_postdated_certificates, term.store, term.clock)
    term.add_loop("postdated certificates", renew)


FEATURE: Final = ManagerFeature(start_term=_start_term)
