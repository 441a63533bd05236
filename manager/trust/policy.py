"""Show, apply and remove the swarm's trust policy, and explain its verdict on an image."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

from msgspec.structs import replace

from manager.state.core.transaction import Transaction
from manager.state.refs import get_cluster
from manager.trust.admission import (
    TIMEOUT_S,
    ImageAdmission,
    ImageChange,
    TrustEnv,
    check_images,
    check_user_registry,
    try_verify,
)
from manager.trust.core.checks import get_policy, record_check
from manager.trust.core.findings import describe_outdated_nodes
from skep.api.errors import NotFound
from skep.api.references import parse_normalized
from skep.api.types.distribution.trust import (
    ImageVerdict,
    TrustMode,
    TrustPolicy,
    TrustPolicyResponse,
)
from skep.signatures.core.rules import find_rule, normalize_repository
from skep.signatures.verifier import validate_installed_policy

_MAX_WARNINGS: Final = 50


class NoTrustPolicy(NotFound):
    """The swarm has no trust policy."""

    def __init__(self) -> None:
        super().__init__("the swarm has no trust policy: set one with `skep trust apply FILE`")


def inspect_policy(env: TrustEnv) -> TrustPolicy:
    """Return the swarm's policy. Errors: NoTrustPolicy."""
    if (policy := get_policy(env.store.view())) is None:
        raise NoTrustPolicy
    return policy


async def apply_policy(
    env: TrustEnv, policy: TrustPolicy, *, is_dry_run: bool = False
) -> TrustPolicyResponse:
    """Replace the policy, then verify the images of all services without stopping their tasks.

    Errors:  InvalidArgument; Unsupported if a signer needs a library that is not installed.
    """
    policy = await asyncio.to_thread(validate_installed_policy, policy)
    await env.open_image_verifier()  # invalid settings must fail before the policy is stored

    def change(tx: Transaction) -> bool:
        cluster = get_cluster(tx.clusters)
        if cluster.trust_policy != policy:
            tx.clusters.update(replace(cluster, trust_policy=policy))
        return cluster.trust_policy != policy

    is_changed = await (env.store.dry_run if is_dry_run else env.store.update)(change)
    view = env.store.view()
    services = sorted((s for s in view.services if not s.is_removed), key=lambda s: s.spec.Name)
    changes = [ImageChange(service.spec, service.registry_auth, service) for service in services]
    admissions = list(zip(services, await check_images(env, policy, changes), strict=True))
    if not is_dry_run:
        # A running service is not pinned here, since that would replace its tasks.
        await env.store.batch(
            partial(record_check, service_id=service.id, check=replace(a.check, image=a.requested))
            for service, a in admissions
            if a.check is not None
        )
    warnings = [
        _describe_violation(service.spec.Name, a) for service, a in admissions if a.violation
    ]
    if (others := len(warnings) - _MAX_WARNINGS) > 0:
        warnings[_MAX_WARNINGS:] = [f"{others} more services have such images: see `skep status`"]
    warnings += filter(None, [describe_outdated_nodes(view)])
    return TrustPolicyResponse(IsChanged=is_changed, Warnings=warnings)


async def remove_policy(env: TrustEnv) -> None:
    """Remove the policy. Errors: NoTrustPolicy."""

    def change(tx: Transaction) -> None:
        cluster = get_cluster(tx.clusters)
        if cluster.trust_policy is None:
            raise NoTrustPolicy
        tx.clusters.update(replace(cluster, trust_policy=None))

    await env.store.update(change)


async def explain_verdict(env: TrustEnv, image: str, auth: str) -> ImageVerdict:
    """Verify an image as if a new service used it. Errors: NoTrustPolicy, InvalidReference."""
    policy, reference = inspect_policy(env), parse_normalized(image).with_default_tag()
    verifier = await env.open_image_verifier()
    rule = find_rule(policy, reference, verifier.mirrors)
    verdict = ImageVerdict(
        Image=reference.familiar,
        Repository=normalize_repository(reference),
        Rule=rule.pattern,
        Mode=rule.mode if rule.pattern else TrustMode.ALLOW,
        Signers=[signer.Name for signer in rule.signers],
        IsAllowed=True,
    )
    if not rule.mode.needs_signature:
        return verdict
    await check_user_registry(env, reference)
    deadline_s = asyncio.get_running_loop().time() + TIMEOUT_S
    result = await try_verify(verifier, reference, auth, rule, deadline_s)
    if isinstance(result, str):
        return replace(verdict, IsAllowed=rule.mode is TrustMode.WARN, Problem=result)
    return replace(verdict, Digest=result.digest, SignedBy=result.signer, Identity=result.identity)


def _describe_violation(service: str, admission: ImageAdmission) -> str:
    effect = "its tasks keep running, but no new ones can start: " if admission.is_refused else ""
    return f"service {service}: {effect}{admission.violation}"
