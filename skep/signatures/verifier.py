"""Verify that an image is signed: the entry point of this package."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from pathlib import Path

from skep.api.types.distribution.trust import Signer, TrustPolicy
from skep.process.clock import Clock
from skep.signatures.core.errors import NotSigned, VerificationUnavailable
from skep.signatures.core.evaluation import KeylessCandidate, evaluate_signatures
from skep.signatures.core.policy import validate_policy
from skep.signatures.core.raw_signature import RawSignature, VerifiedSignature
from skep.signatures.discovery import SignatureSearch
from skep.signatures.keyless.process import SigstoreRunner, check_installed
from skep.signatures.repository import Repository

_SEARCH_TIMEOUT_S = 20.0


class Verifier:
    """Verifies signatures; one valid signature by any of the given signers suffices.

    `NotSigned` is a definitive result. Any other error means that verification was inconclusive.
    `cache_dir` holds the metadata of TUF repositories, and is created on first use.
    """

    def __init__(
        self, clock: Clock, cache_dir: Path, search_timeout_s: float = _SEARCH_TIMEOUT_S
    ) -> None:
        self._clock = clock
        self._sigstore = SigstoreRunner(clock, cache_dir)
        self._search_timeout_s = search_timeout_s

    async def keep_ready(self) -> None:
        """Keep the process that verifies keyless signatures running, until cancelled."""
        await self._sigstore.keep_running()

    async def verify_image(
        self, repository: Repository, digest: str, signers: Sequence[Signer]
    ) -> VerifiedSignature:
        """Download and verify the signatures of a manifest or an index, until one is accepted.

        Errors:  NotSigned; VerificationUnavailable; the errors of `repository`.
        """
        search = SignatureSearch(repository, digest)
        reasons: list[str] = []
        failure = None
        async with asyncio.TaskGroup() as group:
            download = group.create_task(search.run(self._search_timeout_s))
            while signatures := await search.take_signatures():
                try:
                    verified = await self._verify(signatures, digest, signers)
                except NotSigned as error:
                    reasons += error.reasons
                except VerificationUnavailable as error:
                    failure = error
                else:
                    download.cancel()
                    return verified
        # Sort the reasons, which arrive in any order, so that the message is deterministic.
        raise failure or search.failure or NotSigned([*sorted(search.reasons), *sorted(reasons)])

    async def verify_stored(
        self, raw: RawSignature, digest: str, signers: Sequence[Signer]
    ) -> VerifiedSignature:
        """Verify a stored signature. Errors: NotSigned; VerificationUnavailable."""
        return await self._verify([raw], digest, signers)

    async def _verify(
        self, signatures: Sequence[RawSignature], digest: str, signers: Sequence[Signer]
    ) -> VerifiedSignature:
        now_ns = self._clock.now_ns()
        evaluation = await asyncio.to_thread(
            evaluate_signatures, signatures, digest, signers, now_ns
        )
        return evaluation.verified or await self._verify_keyless(
            evaluation.candidates, evaluation.reasons
        )

    async def _verify_keyless(
        self, candidates: Sequence[KeylessCandidate], other_reasons: Sequence[str]
    ) -> VerifiedSignature:
        failure = None
        reasons = []
        for instance in dict.fromkeys(candidate.instance for candidate in candidates):
            batch = [candidate for candidate in candidates if candidate.instance == instance]
            try:
                rejections = await self._sigstore.verify(instance, [item.check for item in batch])
            except VerificationUnavailable as error:
                failure = error
                continue
            for candidate, reason in zip(batch, rejections, strict=True):
                if reason is None:
                    return candidate.result
                reasons.append(f"{candidate.result.proof.describe()}: {reason}")
        raise failure or NotSigned([*reasons, *other_reasons])


def validate_installed_policy(policy: TrustPolicy) -> TrustPolicy:
    """Validate and normalize a policy, and check that this installation can enforce it.

    Errors:  InvalidArgument; Unsupported if a signer needs a library that is not installed.
    """
    validated = validate_policy(policy)
    if validated.has_keyless_signer:
        check_installed()
    return validated
