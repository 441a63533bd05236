"""Read and record the results of verifying the signatures of a service's images."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec.structs import replace

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.objects.service import ImageCheck, Service
from manager.state.queries import images
from manager.state.queries.revisions import MAX_REVISIONS
from skep.api.references import InvalidReference, Reference, parse_normalized
from skep.api.types.distribution.trust import TrustPolicy
from skep.api.types.nodes import NodeDescription
from skep.api.types.services import ServiceSpec
from skep.api.wire_version import supported_version
from skep.signatures.core.rules import RuleMatch, find_rule

_FIRST_ENFORCING_VERSION: Final = 2


def get_policy(view: View | Transaction) -> TrustPolicy | None:
    """Return the swarm's trust policy, if it has one."""
    return next((cluster.trust_policy for cluster in view.clusters.scan()), None)


def get_image(spec: ServiceSpec) -> str:
    """Return a spec's image; "" if it has none."""
    return images.get_image(spec.TaskTemplate)


def parse_image(spec: ServiceSpec) -> Reference | None:
    """Parse a spec's image reference; return None if it is invalid (validation reports that)."""
    try:
        return parse_normalized(get_image(spec)).with_default_tag()
    except InvalidReference:
        return None


def with_image(spec: ServiceSpec, image: str) -> ServiceSpec:
    """Return the spec with its image replaced."""
    container = spec.TaskTemplate.ContainerSpec
    if container is None or container.Image == image:
        return spec
    template = replace(spec.TaskTemplate, ContainerSpec=replace(container, Image=image))
    return replace(spec, TaskTemplate=template)


def find_check(service: Service, image: str) -> ImageCheck | None:
    """Return the latest verification result for one of a service's images."""
    return next((check for check in service.image_checks if check.image == image), None)


def find_signing_rule(
    policy: TrustPolicy, spec: ServiceSpec, mirrors: Sequence[str]
) -> RuleMatch | None:
    """Return the rule for a spec's image; None if the image needs no signature."""
    if (reference := parse_image(spec)) is None:
        return None
    rule = find_rule(policy, reference, mirrors)
    return rule if rule.mode.needs_signature else None


def describe_expiry(check: ImageCheck, now_ns: int) -> str:
    """Return a warning if the accepted signature has expired; otherwise ""."""
    if check.expires_ns is None or now_ns < check.expires_ns:
        return ""
    return (
        "the verified signature of the image has expired, and new tasks need a valid one: "
        "sign the image again, then apply the trust policy again"
    )


def record_check(tx: Transaction, service_id: str, check: ImageCheck) -> None:
    """Store a verification result in a service, unless its image has changed in the meantime."""
    service = tx.services.get(service_id)
    if service is None or get_image(service.spec) != check.image:
        return
    others = [other for other in service.image_checks if other.image != check.image]
    checks = [*others, check][-MAX_REVISIONS:]
    if checks != service.image_checks:
        tx.services.update(replace(service, image_checks=checks))


def list_outdated_nodes(nodes: Iterable[Node]) -> list[str]:
    """Return the names of the nodes whose release cannot enforce a policy."""
    return [node.display_name for node in nodes if _is_outdated(node.description)]


def _is_outdated(node: NodeDescription) -> bool:
    has_registered = bool(node.Engine.EngineVersion)
    return has_registered and supported_version(node) < _FIRST_ENFORCING_VERSION
