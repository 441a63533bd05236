"""Verify the signatures of service images, and pin them by digest, before a change is stored."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, Protocol

from msgspec import Struct
from msgspec.structs import replace

from manager.loops.controller import wait_for_object
from manager.raft.proposals import NotDone
from manager.routing.env import ClusterEnv
from manager.state.core.tables import CLUSTERS
from manager.state.core.transaction import Transaction
from manager.state.objects.cluster import Cluster
from manager.state.objects.service import ImageCheck, Service
from manager.state.replicated_store import ReplicatedStore
from manager.trust.core.checks import (
    describe_expiry,
    find_check,
    find_signing_rule,
    get_image,
    get_policy,
    parse_image,
    record_check,
    with_image,
)
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument, SkepError
from skep.api.references import Reference
from skep.api.types.distribution.trust import Signer, TrustMode, TrustPolicy
from skep.api.types.services import ServiceSpec
from skep.process.tasks import wait_first
from skep.registry.access import check_registry
from skep.signatures.core.rules import RuleMatch

TIMEOUT_S: Final = 20.0
"""The timeout for all checks of a request. A follower waits 30 s for the leader's response."""
_MAX_CONCURRENT_CHECKS: Final = 8
_MAX_PROBLEM_LENGTH: Final = 1000


class SignedImage(Struct, frozen=True):
    """An image's digest, its signer's name, and the signature's expiry time."""

    digest: str
    signer: str
    identity: str = ""
    expires_ns: int | None = None


class ImageVerifier(Protocol):
    """Reads images and their signatures from registries."""

    @property
    def mirrors(self) -> Sequence[str]:
        """The URLs of Docker Hub's mirrors."""

    async def verify(self, image: Reference, auth: str, signers: Sequence[Signer]) -> SignedImage:
        """Resolve a tag, and verify that one of the signers has signed its digest.

        `auth` is encoded as in X-Registry-Auth.
        Errors:  SkepError if no signature is accepted, or if the registry fails.
        """


@dataclass(frozen=True, kw_only=True)
class TrustEnv(ClusterEnv):
    """A `ClusterEnv` with the verifier of image signatures, and hooks for local images."""

    open_image_verifier: Callable[[], Awaitable[ImageVerifier]]
    list_image_warnings: Callable[[TrustEnv, ImageChange], list[str]] = lambda _env, _change: []
    has_local_image: Callable[[TrustEnv, ImageChange], bool] = lambda _env, _change: False


class PolicyChanged(NotDone):
    """The policy changed after the images were checked. The request is retried."""

    def __init__(self) -> None:
        super().__init__("the trust policy changed during the request: try again")


class ImageChanged(NotDone):
    """An unchanged image was not verified, but the service has since switched to another image."""

    def __init__(self) -> None:
        super().__init__("another request changed the image of a service meanwhile: try again")


class ImageChange(Struct, frozen=True):
    """A new spec, the registry credentials for its image, and the existing service, if any."""

    spec: ServiceSpec
    auth: str
    service: Service | None = None


class ImageAdmission(Struct, frozen=True):
    """The policy's decision about the image of a spec.

    policy:     the policy at the time of the decision.
    requested:  the image in the spec.
    check:      the verification result; its image is pinned by digest if a signature was accepted.
    unchanged_image:    the image that was not checked, because the service already uses it.
    unchanged_warning:  set if that image has failed a check, or its signature has expired.
    other_warnings:     from `TrustEnv.list_image_warnings`.
    """

    policy: TrustPolicy | None
    requested: str = ""
    rule: RuleMatch = RuleMatch()
    check: ImageCheck | None = None
    unchanged_image: str = ""
    unchanged_warning: str = ""
    other_warnings: Sequence[str] = ()

    @property
    def violation(self) -> str:
        """The message for an image without an accepted signature; otherwise ""."""
        problem = self.check and self.check.problem
        return self.rule.describe_violation(self.requested, problem) if problem else ""

    @property
    def is_refused(self) -> bool:
        """Whether the change must not be stored."""
        return bool(self.violation) and self.rule.mode is TrustMode.REFUSE

    def pin(self, spec: ServiceSpec) -> ServiceSpec:
        """Pin the spec's image to the verified digest; leave a spec with another image as is."""
        if self.check is None or get_image(spec) != self.requested:
            return spec
        return with_image(spec, self.check.image)

    def check_image_unchanged(self, service: Service | None) -> None:
        """Raise ImageChanged if the service no longer uses the image whose check was skipped."""
        if self.unchanged_image and (
            service is None or get_image(service.spec) != self.unchanged_image
        ):
            raise ImageChanged

    def record(self, tx: Transaction, service_id: str) -> list[str]:
        """Store the result with the changed service; return warnings. Errors: PolicyChanged."""
        if get_policy(tx) != self.policy:
            raise PolicyChanged
        if self.check is not None:
            record_check(tx, service_id, self.check)
        return [*filter(None, (self.violation, self.unchanged_warning)), *self.other_warnings]


async def check_changes(env: TrustEnv, changes: Sequence[ImageChange]) -> list[ImageAdmission]:
    """Return the decision for each change. Unchanged images are not verified again."""
    admissions = await _verify_changes(env, changes)
    return [
        replace(admission, other_warnings=env.list_image_warnings(env, change))
        for admission, change in zip(admissions, changes, strict=True)
    ]


async def _verify_changes(env: TrustEnv, changes: Sequence[ImageChange]) -> list[ImageAdmission]:
    policy = get_policy(env.store.view())
    if policy is None:
        return [ImageAdmission(None)] * len(changes)
    new_image_changes = {
        index: change for index, change in enumerate(changes) if has_new_image(change)
    }
    admissions = (
        await check_images(env, policy, [*new_image_changes.values()]) if new_image_changes else []
    )
    by_index = dict(zip(new_image_changes, admissions, strict=True))
    mirrors, now_ns = await list_mirrors(env), env.store.now_ns()
    return [
        by_index.get(index)
        or ImageAdmission(
            policy,
            unchanged_image=get_image(change.spec),
            unchanged_warning=_describe_unchanged_image(policy, change, mirrors, now_ns),
        )
        for index, change in enumerate(changes)
    ]


async def list_mirrors(env: TrustEnv) -> Sequence[str]:
    """Return the Docker Hub mirrors; empty if there is no policy or the settings are invalid."""
    if get_policy(env.store.view()) is not None:
        with suppress(InvalidArgument):
            return (await env.open_image_verifier()).mirrors
    return ()


async def check_images(
    env: TrustEnv, policy: TrustPolicy, changes: Sequence[ImageChange]
) -> list[ImageAdmission]:
    """Return the decision for each image. Each (image, credentials) pair is verified only once."""
    verifier = await env.open_image_verifier()
    for change in changes if env.rights is not UNRESTRICTED else ():
        reference = parse_image(change.spec)
        if reference is not None and find_signing_rule(policy, change.spec, verifier.mirrors):
            await check_user_registry(env, reference)
    deadline_s = asyncio.get_running_loop().time() + TIMEOUT_S
    semaphore = asyncio.Semaphore(_MAX_CONCURRENT_CHECKS)
    verifications: dict[tuple[Reference, str], asyncio.Task[SignedImage | str]] = {}

    async def verify(reference: Reference, auth: str, rule: RuleMatch) -> SignedImage | str:
        async with semaphore:
            return await try_verify(verifier, reference, auth, rule, deadline_s)

    async def check(change: ImageChange) -> ImageAdmission:
        image, reference = get_image(change.spec), parse_image(change.spec)
        rule = find_signing_rule(policy, change.spec, verifier.mirrors)
        if reference is None or rule is None:
            return ImageAdmission(policy)
        stored = find_check(change.service, image) if change.service and reference.digest else None
        if stored and rule.accepts(stored.fingerprint, stored.expires_ns, env.store.now_ns()):
            return ImageAdmission(policy, image, rule, stored)
        key = reference, change.auth
        if key not in verifications:
            verifications[key] = group.create_task(verify(*key, rule))
        result = await verifications[key]
        if isinstance(result, str) and env.has_local_image(env, change):
            result = (
                "it is in no registry, so it has no signature: push and sign it, or have an "
                f"administrator add an `allow-local` rule for {reference.familiar_name}"
            )
        outcome = _build_image_check(image, reference, rule, result)
        return ImageAdmission(policy, image, rule, outcome)

    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(check(change)) for change in changes]
    return [task.result() for task in tasks]


async def check_user_registry(env: TrustEnv, image: Reference) -> None:
    """Refuse a registry that the leader may not contact for this user. Errors: PermissionDenied."""
    if (rights := env.rights) is not UNRESTRICTED:
        names = rights.scopes.by_name if rights.cluster.rights else rights.by_scope
        await check_registry(image.domain, rights, [rights.scopes.by_name[name] for name in names])


async def try_verify(
    verifier: ImageVerifier, image: Reference, auth: str, rule: RuleMatch, deadline_s: float
) -> SignedImage | str:
    """Return the verified image, or the reason why it has no signature that the rule accepts."""
    try:
        async with asyncio.timeout_at(deadline_s):
            return await verifier.verify(image, auth, rule.signers)
    except TimeoutError:
        return f"the registry did not respond within {TIMEOUT_S:g} s"
    except SkepError as error:
        return error.message[:_MAX_PROBLEM_LENGTH]


def has_new_image(change: ImageChange) -> bool:
    """Return whether a change creates a service or replaces its image."""
    return change.service is None or get_image(change.service.spec) != get_image(change.spec)


async def run_verifier_standby(
    store: ReplicatedStore, keep_ready: Callable[[], Awaitable[None]]
) -> None:
    """Keep the process that verifies keyless signatures running while the policy needs it.

    keep_ready: runs that process until it is cancelled.
    """
    while True:
        await wait_for_object(store, CLUSTERS, _has_keyless_signer)
        await wait_first(
            keep_ready(),
            wait_for_object(store, CLUSTERS, lambda cluster: not _has_keyless_signer(cluster)),
        )


def _describe_unchanged_image(
    policy: TrustPolicy, change: ImageChange, mirrors: Sequence[str], now_ns: int
) -> str:
    """Return a warning if an unchanged image failed its last check or its signature expired."""
    rule = find_signing_rule(policy, change.spec, mirrors)
    check = find_check(change.service, get_image(change.spec)) if change.service else None
    if rule is None or check is None:
        return ""
    if check.problem:
        return rule.describe_violation(check.image, check.problem)
    return describe_expiry(check, now_ns)


def _build_image_check(
    image: str, reference: Reference, rule: RuleMatch, result: SignedImage | str
) -> ImageCheck:
    if isinstance(result, str):
        return ImageCheck(image=image, problem=result)
    return ImageCheck(
        image=image if reference.digest else reference.with_digest(result.digest).familiar,
        fingerprint=rule.get_fingerprint(result.signer),
        expires_ns=result.expires_ns,
    )


def _has_keyless_signer(cluster: Cluster) -> bool:
    return cluster.trust_policy is not None and cluster.trust_policy.has_keyless_signer
