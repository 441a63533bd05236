"""Check a local image against a trust policy, using stored signatures or the image's registry."""

from __future__ import annotations

import asyncio
from typing import Final

import structlog
from msgspec.structs import replace

from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord
from engine.images.select_platform import is_id_or_digest
from engine.settings import LiveSettings
from engine.trust.core.local_rules import ImageNames, select_rule
from engine.trust.core.signatures import StoredSignature, select_signatures
from engine.trust.signature_finder import SignatureFinder
from skep.api.errors import SkepError
from skep.api.references import Reference, parse_normalized
from skep.api.types.distribution.trust import TrustMode, TrustPolicy
from skep.api.types.registry import AuthConfig
from skep.process.clock import Clock
from skep.process.ttl_cache import TtlCache
from skep.registry.port import Registry
from skep.signatures.core.rules import RuleMatch, UntrustedImage, compute_fingerprint, find_rule
from skep.signatures.repository import RegistryRepository
from skep.signatures.verifier import Verifier

log = structlog.get_logger(__name__)

_WARNING_TTL_S: Final = 300
_PLUGIN_TIMEOUT_S: Final = 30

_CacheKey = tuple[str, ImageNames, TrustMode, tuple[str, ...]]
"""An image's id and names, followed by the mode and signer fingerprints of its policy rule."""


class ImageChecker:
    """Verifies images. Concurrent checks of the same image share their registry requests.

    It has no image store of its own: callers pass the images visible to the user or task.
    """

    def __init__(self, settings: LiveSettings, clock: Clock, registry: Registry) -> None:
        self._settings = settings
        self._registry = registry
        self.verifier = Verifier(clock, settings.current.data_root / "sigstore")
        self._searches: dict[
            tuple[_CacheKey, str, AuthConfig | None], asyncio.Task[StoredSignature | str]
        ] = {}
        # Cache failures, so that in warn mode each new container does not wait for the registry.
        self._problems: TtlCache[tuple[_CacheKey, str], str] = TtlCache(_WARNING_TTL_S)

    async def check(
        self,
        images: ImagesEnv,
        policy: TrustPolicy,
        ref: str,
        image: ImageRecord,
        auth: AuthConfig | None,
    ) -> list[str]:
        """Implement `TrustEnforcer.check` for one policy."""
        names, rule = self._select_rule(images, policy, ref, image)
        if not rule.mode.needs_signature or self._find_accepted_signature(
            images, image, names, rule
        ):
            return []
        key = _build_key(image, names, rule), images.event_owner  # report once per owner
        problem = self._problems.get(key) if rule.mode is TrustMode.WARN else None
        if problem is None:
            outcome = await self._search(images, image, names, rule, auth)
            if isinstance(outcome, StoredSignature):
                return []
            problem = outcome
            if rule.mode is TrustMode.REFUSE or self._problems.get(key) != problem:
                self._report(images, image, ref, rule, problem)
            self._problems.put(key, problem)
        message = self._describe_violation(policy, ref, names, rule, problem)
        if rule.mode is TrustMode.REFUSE:
            raise UntrustedImage(message)
        return [message]

    async def check_plugin(
        self, policy: TrustPolicy, reference: Reference, digest: str, auth: AuthConfig | None
    ) -> list[str]:
        """Implement `TrustEnforcer.check_plugin` for one policy."""
        names = ImageNames(reference, (reference.with_digest(digest),) if digest else ())
        rule = select_rule(policy, names, self._settings.current.registry_mirrors)
        if not rule.mode.needs_signature:
            return []
        problem = "it was not pulled from a registry"
        if digest:
            repository = RegistryRepository(self._registry, reference, auth)
            try:
                async with asyncio.timeout(_PLUGIN_TIMEOUT_S):
                    await self.verifier.verify_image(repository, digest, rule.signers)
            except (SkepError, TimeoutError) as error:
                problem = str(error) or "the registry did not respond"
            else:
                return []
        name = reference.familiar
        log.warning("trust.plugin_untrusted", plugin=name, mode=rule.mode, reason=problem)
        message = self._describe_violation(policy, name, names, rule, problem)
        if rule.mode is TrustMode.REFUSE:
            raise UntrustedImage(message)
        return [message]

    async def describe(
        self,
        images: ImagesEnv,
        policy: TrustPolicy,
        ref: str,
        image: ImageRecord,
        auth: AuthConfig | None,
    ) -> list[str]:
        """Implement `TrustEnforcer.verify_pulled` for one policy."""
        names, rule = self._select_rule(images, policy, ref, image)
        if not rule.mode.needs_signature:
            return []
        accepted = self._find_accepted_signature(images, image, names, rule)
        outcome = accepted or await self._search(images, image, names, rule, auth)
        if isinstance(outcome, StoredSignature):
            return [f"Signed by: {outcome.signer}"]
        return [f"Warning: {self._describe_violation(policy, ref, names, rule, outcome)}"]

    def _select_rule(
        self, images: ImagesEnv, policy: TrustPolicy, ref: str, image: ImageRecord
    ) -> tuple[ImageNames, RuleMatch]:
        requested = None
        if not is_id_or_digest(image, ref):
            requested = parse_normalized(ref).with_default_tag()
            if requested.digest == image.id:  # in `NAME@ID`, the id is not a manifest digest
                requested = replace(requested, digest="").with_default_tag()
        namespaces = images.store.select_namespaces(image.id, str(requested or ""))
        local = images.store.list_names(image.id, namespaces)
        names = ImageNames(requested, tuple(map(parse_normalized, local)), namespaces)
        return names, select_rule(policy, names, self._settings.current.registry_mirrors)

    def _find_accepted_signature(
        self, images: ImagesEnv, image: ImageRecord, names: ImageNames, rule: RuleMatch
    ) -> StoredSignature | None:
        """Return a stored signature that was verified for one of the rule's signers."""
        now_ns = images.clock.now_ns()
        for signature in select_signatures(images.store.find_signatures(image.id), names):
            if rule.accepts(signature.fingerprint, signature.expires_ns, now_ns):
                return signature
        return None

    async def _search(
        self,
        images: ImagesEnv,
        image: ImageRecord,
        names: ImageNames,
        rule: RuleMatch,
        auth: AuthConfig | None,
    ) -> StoredSignature | str:
        """Search for a signature that the rule accepts; on failure, return the error message."""

        async def search() -> StoredSignature | str:
            try:
                return await SignatureFinder(images, self.verifier).find(image, names, rule, auth)
            except SkepError as error:
                return error.message
            finally:
                del self._searches[key]

        key = _build_key(image, names, rule), images.namespace, auth
        if key not in self._searches:
            self._searches[key] = asyncio.create_task(search(), name="trust.search")
        return await asyncio.shield(self._searches[key])

    def _describe_violation(
        self, policy: TrustPolicy, ref: str, names: ImageNames, rule: RuleMatch, problem: str
    ) -> str:
        message = rule.describe_violation(ref, problem)
        if (name := names.requested) is None:
            return message
        if find_rule(policy, name, self._settings.current.registry_mirrors).mode is rule.mode:
            return message
        return f"{message}, and applies because the image was not pulled from {name.name}"

    def _report(
        self, images: ImagesEnv, image: ImageRecord, ref: str, rule: RuleMatch, problem: str
    ) -> None:
        attributes = {"name": ref, "mode": rule.mode.value, "rule": rule.pattern, "reason": problem}
        log.warning("trust.image_untrusted", image=ref, mode=rule.mode, reason=problem)
        images.events.publish("image", "untrusted", image.id, attributes, images.event_owner)


def _build_key(image: ImageRecord, names: ImageNames, rule: RuleMatch) -> _CacheKey:
    return image.id, names, rule.mode, tuple(map(compute_fingerprint, rule.signers))
