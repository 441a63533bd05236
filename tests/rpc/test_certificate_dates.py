"""Certificates that are not valid yet, or have expired, over real TLS."""

from dataclasses import replace
from datetime import UTC, datetime
from functools import partial

import pytest

from agent.swarm.adapters.ca_client import GrpcCaClient
from manager.ca.core.signer import SigningCa
from manager.ca.leader_client import GrpcLeaderCA
from manager.ca.local_issuer import LocalIssuer
from protos.skep.v1.ca_pb2 import IssueNodeCertificateRequest, OnBehalfOf
from skep.api.errors import Forbidden, Unavailable
from skep.api.swarm_errors import InvalidJoinToken
from skep.pki.certificates import (
    CertificateRole,
    Identity,
    load_certificate,
    new_csr,
    parse_identity,
    to_pem,
)
from skep.pki.channels import Credentials
from skep.pki.errors import CertificateExpired, RenewalNeedsToken
from skep.pki.handshake_errors import ExpiredManager, PostdatedManager, diagnose_handshake
from skep.pki.keys import key_to_pem, new_key
from tests.rpc.auth_server import MANAGER, WORKER, auth_server
from tests.rpc.ca_harness import ca_cluster, joining_nodes
from tests.rpc.servers import serve_grpcio
from tests.support.authority import DAY, Authority


def get_signer(root):
    return SigningCa(
        certificate=to_pem(root.certificate).decode(), key=key_to_pem(root.key).decode()
    )


def issue_postdated(root, identity):
    key, issuer = new_key(), LocalIssuer(lambda: datetime.now(UTC) + DAY / 2)
    chain = issuer.issue(get_signer(root), new_csr(key), identity, 0)
    return Credentials(to_pem(root.certificate), chain, key_to_pem(key))


def issue_expired(root, identity):
    return root.issue(identity, -DAY).credentials(root.certificate)


async def test_server_accepts_a_postdated_certificate_and_refuses_expired_and_foreign_ones():
    async with auth_server() as server:
        assert await server.call(issue_postdated(server.root, WORKER)) == WORKER.role
        with pytest.raises(CertificateExpired):
            await server.call(issue_expired(server.root, WORKER))
        with pytest.raises(Unavailable):
            await server.call(Authority("root").issue(WORKER).credentials(server.root.certificate))


@pytest.mark.parametrize(
    ("issue", "diagnosis"), [(issue_postdated, PostdatedManager), (issue_expired, ExpiredManager)]
)
async def test_manager_with_wrong_dates_is_reached_through_a_redated_copy(issue, diagnosis):
    async with auth_server() as server:
        root, stored = server.root, issue(server.root, MANAGER)
        worker = root.issue(WORKER).credentials(root.certificate)
        server.set_trust(server.trust, stored)
        assert isinstance(await diagnose_handshake(server.address, worker, 60), diagnosis)

        chain = LocalIssuer().redate(get_signer(root), stored.chain, datetime.now(UTC))
        server.set_trust(server.trust, replace(stored, chain=chain))

        assert await server.call(worker) == WORKER.role
        assert await server.call(replace(stored, chain=chain), "/t/Managers") == MANAGER.role


async def test_expired_certificate_is_named_if_an_older_manager_rejects_the_handshake():
    root = Authority()
    manager = root.issue(MANAGER).credentials(root.certificate)
    async with serve_grpcio(manager, lambda _: None) as port:
        error = await diagnose_handshake(f"127.0.0.1:{port}", issue_expired(root, WORKER), 60)

    assert isinstance(error, CertificateExpired)


async def test_follower_checks_an_expired_certificate_and_lets_it_ask_only_for_itself(tmp_path):
    async with ca_cluster(tmp_path, 2) as cluster, joining_nodes(cluster, "w") as (node,):
        await node.join(token := cluster.record.root.worker_token)
        root, follower = cluster.record.root, cluster.servers[1].address
        key, node_id = new_key(), node.certificates.node_id
        chain = LocalIssuer(lambda: datetime.now(UTC) - DAY).issue(
            SigningCa(root.certificate, root.key),
            new_csr(key),
            Identity(node_id, CertificateRole.WORKER, cluster.record.id),
            0,
        )
        expired = Credentials(root.certificate.encode(), chain, key_to_pem(key))
        renew = partial(GrpcCaClient().renew, follower, expired, new_csr(new_key()))

        with pytest.raises(RenewalNeedsToken, match="newer key"):
            await renew()
        with pytest.raises(InvalidJoinToken):
            await renew(token + "0")
        request = IssueNodeCertificateRequest(on_behalf_of=OnBehalfOf(node_id="other"))
        with pytest.raises(Forbidden, match="only for its own renewal"):
            await GrpcLeaderCA(lambda: expired).issue(follower, request)
        assert parse_identity(load_certificate((await renew(token)).chain)).node_id == node_id


def test_root_that_is_rotated_while_the_clock_is_ahead_is_valid_after_its_correction():
    old, issuer = LocalIssuer().new_root(), LocalIssuer(lambda: datetime.now(UTC) + 80 * DAY)

    new = issuer.new_root(old.certificate).certificate

    for pem in (new, issuer.cross_sign(new, old)):
        assert load_certificate(pem.encode()).not_valid_before_utc < datetime.now(UTC)
