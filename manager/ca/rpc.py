"""The CA gRPC service: issues and renews certificates for nodes, including joining nodes."""

from __future__ import annotations

from typing import Protocol

import structlog

from manager.ca.core.expired import check_expired_renewal
from manager.ca.core.tokens import verify_join_token
from manager.ca.issue import (
    CaEnv,
    NodeCertificateChain,
    NotAMember,
    admit_node,
    get_certificate_status,
    renew_certificate,
    roots_pem,
)
from manager.caller import caller, current_certificate
from manager.raft.leadership import Leadership
from manager.state.cluster_clock import ClusterClock
from manager.state.queries.compatibility import is_change_disabled
from manager.state.refs import get_cluster
from protos.skep.v1.ca_pb2 import (
    AdoptUnlockKeyRequest,
    AdoptUnlockKeyResponse,
    GetRootCertificateRequest,
    GetRootCertificateResponse,
    GetSourceAddressRequest,
    GetSourceAddressResponse,
    GetUnlockKeyRequest,
    GetUnlockKeyResponse,
    IssueNodeCertificateRequest,
    IssueNodeCertificateResponse,
    NodeCertificateStatusRequest,
    NodeCertificateStatusResponse,
    OnBehalfOf,
)
from skep.api.behavior_changes.v0_4 import JOINS_BEHIND_NAT
from skep.api.errors import Forbidden, InvalidArgument
from skep.api.labels.table.wireguard import WIREGUARD, WIREGUARD_PORT
from skep.api.swarm_errors import InvalidJoinToken, NoLeader
from skep.api.types.networking.wireguard import WireGuardPhase
from skep.api.types.nodes import NodeRole, has_engine
from skep.pki.certificates import CertificateRole, Identity
from skep.pki.tokens import format_unlock_key
from skep.pki.trust import JOINING_IDENTITY
from skep.transport.server import ServerCall

log = structlog.get_logger(__name__)

_READING_PERIOD_S = 10.0  # a node repeats a failed renewal at least this often
_JUDGEMENT_S = 1.5  # the leader compares the clocks every second


class LeaderCA(Protocol):
    """Forwards requests to the leader's CA."""

    async def issue(
        self, address: str, request: IssueNodeCertificateRequest
    ) -> IssueNodeCertificateResponse:
        """Return the leader's response. `request.on_behalf_of` identifies the requesting node.

        Errors:  any error that the leader returns; Unavailable if it cannot be reached.
        """
        ...


class CAService:
    """Runs on every manager; a follower forwards signing requests to the leader."""

    def __init__(
        self, env: CaEnv, leadership: Leadership, leader: LeaderCA, clock: ClusterClock
    ) -> None:
        self._clock = clock
        self._env = env
        self._leadership = leadership
        self._leader_ca = leader

    async def GetRootCertificate(
        self, request: GetRootCertificateRequest, context: ServerCall
    ) -> GetRootCertificateResponse:
        """Return the roots that nodes trust now."""
        cluster = get_cluster(self._env.store.view().clusters)
        return GetRootCertificateResponse(roots=roots_pem(cluster.root))

    async def GetSourceAddress(
        self, request: GetSourceAddressRequest, context: ServerCall
    ) -> GetSourceAddressResponse:
        """Return the caller's source address, and this manager's direct addresses.

        Errors:  InvalidJoinToken.
        """
        response = GetSourceAddressResponse(source=context.connection.peer_host)
        view = self._env.store.view()
        if is_change_disabled(view, JOINS_BEHIND_NAT):
            return response  # omit the direct addresses, which disables the caller's NAT check
        cluster = get_cluster(view.clusters)
        labels = cluster.spec.Labels
        if WIREGUARD.read(labels) and cluster.wireguard.phase is not WireGuardPhase.OFF:
            response.wireguard_port = WIREGUARD_PORT.read(labels)
            now_ns = self._env.store.now_ns()
            if verify_join_token(request.token, cluster.root, now_ns) is NodeRole.WORKER:
                return response  # a worker only dials out
        node = view.nodes.get(self._env.node_id)
        if node is not None and node.manager is not None and has_engine(node.description):
            addresses = [node.manager.address]
            if host := node.data_path_address:
                port = node.manager.address.rpartition(":")[2]
                addresses.append(f"[{host}]:{port}" if ":" in host else f"{host}:{port}")
            response.direct_addresses.extend(dict.fromkeys(addresses))
        return response

    async def IssueNodeCertificate(
        self, request: IssueNodeCertificateRequest, context: ServerCall
    ) -> IssueNodeCertificateResponse:
        """Admit a joining node, or renew a member's certificate.

        Errors:  InvalidJoinToken, NotAMember, RenewalNeedsToken, BadSigningRequest, NoLeader.
        """
        if current_certificate.get().is_expired:
            await self._check_expired_caller(request)
        requester = _identify_requester(request)
        if not self._leadership.is_leader:
            return await self._forward_to_leader(request, requester)
        csr = request.signing_request
        if requester.role is not CertificateRole.JOIN:
            if request.time_ms:
                await self._confirm_time(requester.node_id, request.time_ms)
            is_manager = requester.role is CertificateRole.MANAGER
            renewed = await renew_certificate(
                self._env, csr, requester.node_id, holds_manager_certificate=is_manager
            )
            return _to_wire(renewed)
        if not request.token:
            raise InvalidJoinToken
        return _to_wire(await admit_node(self._env, csr, request.token, request.availability))

    async def NodeCertificateStatus(
        self, request: NodeCertificateStatusRequest, context: ServerCall
    ) -> NodeCertificateStatusResponse:
        """Return a node's last certificate. Errors: NotAMember, NotOwnCertificate, Unavailable."""
        await self._leadership.read_barrier()
        status = get_certificate_status(
            self._env, caller(), request.node_id, request.signing_request
        )
        return NodeCertificateStatusResponse(
            role=status.issued.role,
            chain=status.issued.chain,
            roots=status.issued.roots,
            renewal_wanted=status.needs_renewal,
        )

    async def GetUnlockKey(
        self, request: GetUnlockKeyRequest, context: ServerCall
    ) -> GetUnlockKeyResponse:
        """Return the unlock key; "" if autolock is off."""
        await self._leadership.read_barrier()
        key = get_cluster(self._env.store.view().clusters).unlock_key
        return GetUnlockKeyResponse(unlock_key=format_unlock_key(key) if key else "")

    async def AdoptUnlockKey(
        self, request: AdoptUnlockKeyRequest, context: ServerCall
    ) -> AdoptUnlockKeyResponse:
        """Lock this manager with the unlock key that another manager issued, or remove its lock."""
        await self._env.autolock.adopt_locally(request.kek_digest)
        return AdoptUnlockKeyResponse()

    async def _check_expired_caller(self, request: IssueNodeCertificateRequest) -> None:
        """Check a renewal here, since a leader of an older release would sign it unchecked."""
        if request.HasField("on_behalf_of"):
            raise Forbidden("an expired certificate may ask only for its own renewal")
        node_id, key_digest = caller().node_id, current_certificate.get().key_digest
        await self._leadership.read_barrier()
        view = self._env.store.view()
        if (node := view.nodes.get(node_id)) is None:
            raise NotAMember(node_id)
        check_expired_renewal(view, node, key_digest, request.token, self._env.store.now_ns())
        log.info("certificate.expired_accepted", node_id=node_id, has_token=bool(request.token))

    async def _confirm_time(self, node_id: str, time_ms: int) -> None:
        """Count a node's clock, and give the leader a moment to judge its own by it.

        Otherwise, a cluster that was off would mark its nodes down before it signed anything.
        """
        clock = self._clock
        if node_id in self._env.store.view().nodes:
            clock.record_reading(node_id, time_ms * 1_000_000, _READING_PERIOD_S)
        if not clock.is_trusted:
            await clock.sleep(_JUDGEMENT_S)

    async def _forward_to_leader(
        self, request: IssueNodeCertificateRequest, requester: Identity
    ) -> IssueNodeCertificateResponse:
        address = self._leadership.leader_address
        if address is None or request.HasField("on_behalf_of"):
            raise NoLeader  # already forwarded once: leadership is changing
        request.on_behalf_of.CopyFrom(
            OnBehalfOf(
                node_id=requester.node_id, role=requester.role, cluster_id=requester.cluster_id
            )
        )
        return await self._leader_ca.issue(address, request)


def _identify_requester(request: IssueNodeCertificateRequest) -> Identity:
    """Return the requesting node. Only a manager may send a request on behalf of another node.

    Errors:  Forbidden, InvalidArgument.
    """
    identity = caller()
    if not request.HasField("on_behalf_of"):
        return identity
    if identity.role is not CertificateRole.MANAGER:
        raise Forbidden("only managers may send a request on behalf of another node")
    subject = request.on_behalf_of
    try:
        role = CertificateRole(subject.role)
    except ValueError:
        raise InvalidArgument("invalid role in a request on behalf of another node") from None
    return (
        JOINING_IDENTITY
        if role is CertificateRole.JOIN
        else Identity(subject.node_id, role, subject.cluster_id)
    )


def _to_wire(issued: NodeCertificateChain) -> IssueNodeCertificateResponse:
    return IssueNodeCertificateResponse(
        node_id=issued.node_id, role=issued.role, chain=issued.chain, roots=issued.roots
    )
