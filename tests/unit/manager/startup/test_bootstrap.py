"""The first certificate of a cluster whose external CA is down."""

from __future__ import annotations

from datetime import UTC, datetime

import pytest

from manager.ca.external_issuer import ExternalIssuerFailed
from manager.ca.local_issuer import LocalIssuer
from manager.startup.bootstrap import issue_first_credentials
from manager.swarm.init import new_cluster
from skep.api.types.swarm import CAConfig, ExternalCA, SwarmInitRequest, SwarmSpec
from skep.pki.certificates import CertificateRole, Identity, load_certificate

ISSUER = LocalIssuer(lambda: datetime(2030, 1, 1, tzinfo=UTC))
IDENTITY = Identity("node1", CertificateRole.MANAGER, "cluster1")


class _UnreachableIssuer:
    async def issue(self, *_):
        raise ExternalIssuerFailed(["connection refused"])


def _new_cluster(ca_certificate: str):
    external = ExternalCA(Protocol="cfssl", URL="https://ca.test", CACert=ca_certificate)
    spec = SwarmSpec(CAConfig=CAConfig(ExternalCAs=[external]))
    return new_cluster("cluster1", SwarmInitRequest(Spec=spec), ISSUER)


async def test_manager_with_the_roots_key_signs_its_first_certificate():
    cluster = _new_cluster("")

    credentials = await issue_first_credentials(cluster, IDENTITY, ISSUER, _UnreachableIssuer())

    root = load_certificate(cluster.root.certificate.encode())
    assert load_certificate(credentials.chain).verify_directly_issued_by(root) is None


async def test_manager_without_the_roots_key_reports_the_cas_error():
    cluster = _new_cluster(ISSUER.new_root().certificate)

    with pytest.raises(ExternalIssuerFailed, match="connection refused"):
        await issue_first_credentials(cluster, IDENTITY, ISSUER, _UnreachableIssuer())
