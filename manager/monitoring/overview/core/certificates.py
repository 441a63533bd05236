"""Findings about the certificates of the nodes and their root that have expired."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime

from manager.ca.core.signer import get_signer
from manager.reporting.finding import FindingSubject
from manager.state.core.query import View
from manager.state.objects.node import Node
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.pki.certificates import load_certificate
from skep.pki.errors import BadCertificate
from skep.process.times import SECOND_NS

_MANUAL = "see 'The cluster was off for months' in the manual's reference/recovery.md"


def describe_expiry(node: Node, now_ns: int) -> str:
    """Say when the last certificate of a node has expired; "" if it has not."""
    expiry = _find_past_expiry(node.certificate.certificate, now_ns)
    return "" if expiry is None else f"its certificate expired at {expiry:%F %T} UTC"


def check_expired_signers(view: View, now_ns: int, *, has_leader: bool) -> Iterator[Finding]:
    """Report the expired certificates that no manager can replace by itself.

    They are the root, and the certificates of managers whose external CA may refuse them.
    """
    for cluster in view.clusters:
        signer = get_signer(cluster.root)
        if expiry := _find_past_expiry(signer.certificate.encode(), now_ns):
            message = f"the root certificate expired at {expiry:%F %T} UTC: {_MANUAL}"
            yield _report(FindingSubject("cluster"), message)
        elif not signer.key and not has_leader:
            for node in view.nodes.scan():
                if node.manager is not None and (cause := describe_expiry(node, now_ns)):
                    message = f"{cause}, and only the external CA can renew it: {_MANUAL}"
                    yield _report(FindingSubject("node", node.display_name, node.id), message)


def _report(subject: FindingSubject, message: str) -> Finding:
    return subject.report(Level.ERROR, "certificate-expired", message, "skep doctor")


def _find_past_expiry(chain: bytes, now_ns: int) -> datetime | None:
    with suppress(BadCertificate):
        expiry = load_certificate(chain).not_valid_after_utc
        if expiry.timestamp() < now_ns / SECOND_NS:
            return expiry
    return None
