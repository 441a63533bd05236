"""Findings and events about the trust policy, untrusted images, and nodes that are too old."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence

from manager.reporting.finding import FindingSubject, join_names
from manager.reporting.object_events import ObjectEvent
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.objects.cluster import Cluster
from manager.state.objects.service import Service
from manager.trust.core.checks import (
    describe_expiry,
    find_check,
    find_signing_rule,
    get_image,
    get_policy,
    list_outdated_nodes,
)
from skep.api.types.distribution.trust import TrustMode
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.signatures.core.rules import RuleMatch


def check_trust(view: View, mirrors: Sequence[str], now_ns: int) -> Iterator[Finding]:
    """Report the services and nodes that do not follow the swarm's trust policy."""
    if (policy := get_policy(view)) is None:
        return
    if message := describe_outdated_nodes(view):
        subject = FindingSubject("cluster")
        yield subject.report(Level.WARNING, "trust-not-enforced", message, "skep node ls")
    for service in view.services.scan():
        rule = None if service.is_removed else find_signing_rule(policy, service.spec, mirrors)
        if rule is not None and (finding := _check_service(service, rule, now_ns)):
            yield finding


def describe_outdated_nodes(view: View) -> str:
    """Return a warning about the nodes that cannot enforce a policy; "" if all can."""
    if not (names := list_outdated_nodes(view.nodes.scan())):
        return ""
    return (
        f"the trust policy is not enforced on {join_names(names)}, whose version of Skep is too "
        "old: upgrade, or drain the node"
    )


def to_policy_event(event: StoreEvent) -> ObjectEvent | None:
    """Return the event for a new or removed policy; None for any other change of the cluster."""
    cluster: Cluster = event.object
    policy = cluster.trust_policy
    if event.old is None or policy == event.old.trust_policy:
        return None
    if policy is None:
        return ObjectEvent("trust", "remove", cluster.id, {"name": "policy"})
    attributes = {"name": "policy", "rules": str(len(policy.Rules))}
    return ObjectEvent("trust", "update", cluster.id, attributes)


def to_untrusted_event(event: StoreEvent) -> ObjectEvent | None:
    """Return the event for a service whose image has just failed a check."""
    service = event.object
    if not isinstance(service, Service) or service.is_removed or not service.image_checks:
        return None
    check = service.image_checks[-1]
    if not check.problem or (event.old is not None and event.old.image_checks[-1:] == [check]):
        return None
    attributes = {"name": service.spec.Name, "image": check.image, "reason": check.problem}
    return ObjectEvent("service", "untrusted", service.id, attributes)


def _check_service(service: Service, rule: RuleMatch, now_ns: int) -> Finding | None:
    image = get_image(service.spec)
    subject = FindingSubject("service", service.spec.Name)
    command = f"skep trust verify {shlex.quote(image)}"
    check = find_check(service, image)
    if check is not None and check.problem:
        is_refused = rule.mode is TrustMode.REFUSE
        effect = "nodes refuse new tasks" if is_refused else "the image is not trusted"
        level = Level.ERROR if is_refused else Level.WARNING
        return subject.report(level, "untrusted-image", f"{effect}: {check.problem}", command)
    if check is None or not rule.has_signer(check.fingerprint):
        message = "the image was not verified under the current trust policy: apply it again"
        return subject.report(Level.WARNING, "unverified-image", message, command)
    if message := describe_expiry(check, now_ns):
        return subject.report(Level.WARNING, "expired-signature", message, command)
    return None
