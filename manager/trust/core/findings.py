"""Findings about images without an accepted signature, and nodes that enforce no policy."""

from __future__ import annotations

import shlex
from collections.abc import Iterator

from api.types.overview import Finding
from api.types.overview import FindingLevel as Level
from api.types.trust import TrustMode, TrustPolicy
from manager.core.objects.service import Service
from manager.core.store.query import View
from manager.overview.core.finding import FindingSubject, join_names
from manager.trust.core.checks import (
    find_check,
    get_image,
    get_policy,
    list_older_nodes,
    parse_image,
)
from signatures.core.rules import find_rule


def check_trust(view: View) -> Iterator[Finding]:
    """Report the services and nodes that do not follow the swarm's trust policy."""
    if (policy := get_policy(view)) is None:
        return
    if message := describe_older_nodes(view):
        subject = FindingSubject("cluster")
        yield subject.report(Level.WARNING, "trust-not-enforced", message, "docker node ls")
    for service in view.services.scan():
        if not service.is_removed and (finding := _check_service(policy, service)):
            yield finding


def describe_older_nodes(view: View) -> str:
    """Return a warning about the nodes that cannot enforce a policy; "" if all can."""
    if not (names := list_older_nodes(view.nodes.scan())):
        return ""
    return (
        f"the trust policy is not enforced on {join_names(names)}, whose version of Skep is too "
        "old: upgrade, or drain the node"
    )


def _check_service(policy: TrustPolicy, service: Service) -> Finding | None:
    image, reference = get_image(service.spec), parse_image(service.spec)
    if reference is None or not (rule := find_rule(policy, reference)).mode.needs_signature:
        return None
    subject = FindingSubject("service", service.spec.Name)
    command = f"skep trust verify {shlex.quote(image)}"
    check = find_check(service, image)
    if check is not None and check.problem:
        is_refused = rule.mode is TrustMode.REFUSE
        effect = "nodes refuse new tasks" if is_refused else "the image is not trusted"
        level = Level.ERROR if is_refused else Level.WARNING
        return subject.report(level, "untrusted-image", f"{effect}: {check.problem}", command)
    if check is None or not rule.has_signer(check.fingerprint):
        message = "the image was not verified under the present trust policy: apply it again"
        return subject.report(Level.WARNING, "unverified-image", message, command)
    return None
