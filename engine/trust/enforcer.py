"""The node's trust policies, and the check that precedes every use of an image."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from itertools import product
from typing import Final

import msgspec
import structlog

from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord
from engine.ports.records import RecordChange, Records
from engine.settings import LiveSettings
from engine.trust.checker import ImageChecker
from skep.api.errors import Internal, SkepError
from skep.api.references import Reference
from skep.api.types.distribution.trust import TrustPolicy
from skep.api.types.registry import AuthConfig
from skep.process.clock import Clock
from skep.process.tasks import cancel
from skep.registry.port import Registry

log = structlog.get_logger(__name__)

_SWARM_KEY: Final = "swarm"


class TrustEnforcer:
    """Enforces the swarm's trust policy and the daemon.json policy; an image must satisfy both."""

    def __init__(
        self, settings: LiveSettings, clock: Clock, registry: Registry, records: Records
    ) -> None:
        self._settings = settings
        self._records = records
        self._swarm_document = b""
        self._stored_document: bytes | None = b""
        self._checker = ImageChecker(settings, clock, registry)
        self._warm_verifier: asyncio.Task[None] | None = None

    @property
    def is_enabled(self) -> bool:
        """Whether the node has any policy."""
        return bool(self._swarm_document) or self._settings.current.trust_policy is not None

    @property
    def has_swarm_policy(self) -> bool:
        """Whether a swarm has given the node a policy."""
        return bool(self._swarm_document)

    async def load(self) -> None:
        """Load the stored swarm policy, which applies even while no manager is reachable."""
        documents = await self._records.load("trust policy")
        self._swarm_document = self._stored_document = documents.get(_SWARM_KEY, b"")

    def preload(self) -> None:
        """Start the keyless verifier if the policies need it, so that no container waits for it.

        Call this after a policy has changed.
        """
        is_keyless = False
        with suppress(Internal):  # an unreadable policy is reported by `check`
            is_keyless = any(policy.has_keyless_signer for policy in self._list_policies())
        if is_keyless and self._warm_verifier is None:
            keep_ready = self._checker.verifier.keep_ready()
            self._warm_verifier = asyncio.create_task(keep_ready, name="trust.standby")
        elif not is_keyless and self._warm_verifier is not None:
            self._warm_verifier.cancel()
            self._warm_verifier = None

    async def close(self) -> None:
        """Stop the process that verifies keyless signatures."""
        if self._warm_verifier is not None:
            await cancel(self._warm_verifier)

    async def set_swarm_policy(self, document: bytes) -> bool:
        """Apply and store the swarm's policy, in JSON; b"" removes it.

        Returns False if the policy cannot be stored. It still applies, and the next call stores it.
        """
        self._swarm_document = document
        self.preload()
        if document == self._stored_document:
            return True
        self._stored_document = None  # a cancelled write may still take effect
        try:
            await self._records.apply([RecordChange("trust policy", _SWARM_KEY, document or None)])
        except SkepError as error:
            log.warning("trust.policy_not_stored", error=error.message)
            return False
        self._stored_document = document
        log.info("trust.policy_changed", is_enabled=bool(document))
        return True

    async def check(
        self, images: ImagesEnv, ref: str, image: ImageRecord, auth: AuthConfig | None = None
    ) -> list[str]:
        """Admit the image that a client requested as `ref`; return warnings.

        `images` is the client's view, so other scopes' names and signatures have no effect.
        Errors:  UntrustedImage.
        """
        warnings = []
        for policy in self._list_policies():
            warnings += await self._checker.check(images, policy, ref, image, auth)
        return warnings

    async def check_plugin(
        self, reference: Reference, digest: str, auth: AuthConfig | None
    ) -> list[str]:
        """Admit a plugin and return warnings; `digest` is "" for a locally created plugin.

        Errors:  UntrustedImage.
        """
        warnings = []
        for policy in self._list_policies():
            warnings += await self._checker.check_plugin(policy, reference, digest, auth)
        return warnings

    async def verify_pulled(
        self, images: ImagesEnv, ref: str, pulled: Sequence[ImageRecord], auth: AuthConfig | None
    ) -> list[str]:
        """Store the signatures of pulled images, and return the verdicts as lines for the client.

        This is done at pull time because container create requests carry no registry credentials.
        """
        lines = []
        for policy, image in product(self._list_policies(), pulled):
            lines += await self._checker.describe(images, policy, ref, image, auth)
        return lines

    def _list_policies(self) -> list[TrustPolicy]:
        local_policy = self._settings.current.trust_policy
        swarm = _decode_policy(self._swarm_document) if self._swarm_document else None
        return [policy for policy in (local_policy, swarm) if policy is not None]


def _decode_policy(document: bytes) -> TrustPolicy:
    try:
        return msgspec.json.decode(document, type=TrustPolicy)
    except msgspec.MsgspecError as error:
        raise Internal(
            f"this node cannot read the swarm's trust policy ({error}), so it runs no new "
            "containers: upgrade the node, or apply the policy again"
        ) from error
