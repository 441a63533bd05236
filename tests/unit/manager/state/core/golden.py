"""A state with an object of every kind, as in the golden snapshots in tests/data/store.

After raising the schema, run `python -m tests.unit.manager.state.core.golden` to add its snapshot.
The snapshots of older schemas never change, and must stay readable.
"""

from __future__ import annotations

from functools import partial
from pathlib import Path

from msgspec.structs import replace

from manager.state.core.migrate import SCHEMA
from manager.state.core.snapshot import encode_snapshot
from manager.state.core.state import StoreState
from manager.state.core.transaction import Transaction
from manager.state.objects.access import AccessSettings, StoredCredential, StoredUser, UsedIdToken
from manager.state.objects.alert import Alert, AlertEvent, AlertEventType, AlertQueue
from manager.state.objects.backup import (
    BackupFailure,
    BackupRepository,
    GoodBackup,
    Upkeep,
    VolumeBackup,
)
from manager.state.objects.certificate import (
    ACCOUNT_ID,
    AcmeAccount,
    Certificate,
    IssuedCertificate,
    OrderFailure,
    PendingOrder,
)
from manager.state.objects.claim import Claim
from manager.state.objects.cluster import Cluster, RootCA, RootRotation
from manager.state.objects.config import Config
from manager.state.objects.image import LocalImage, LocalTag
from manager.state.objects.machine import Clone, DiskMark, NodeMachine
from manager.state.objects.network import Network
from manager.state.objects.node import (
    IssuanceState,
    ManagerMember,
    NodeCertificate,
    NodeVolume,
    VolumeInventory,
)
from manager.state.objects.resource import Extension, Resource
from manager.state.objects.rollout import Rollout, Step
from manager.state.objects.sealing_key import SealingKey
from manager.state.objects.secret import Revocation, Secret, SyncProblem, VersionRecord
from manager.state.objects.service import ImageCheck, Revision
from manager.state.objects.signing_key import SigningKey
from manager.state.objects.stack import SavedService, StackRevision, StackSnapshot
from manager.state.objects.standby_copy import CopiedVolume, StandbyCopy
from manager.state.objects.task import TaskNetwork
from manager.state.objects.volume import Volume
from manager.state.objects.volume_operation import Cleanup, VolumeOperation
from skep.api.types.auth.access import (
    AccessPolicy,
    AccessScope,
    Credential,
    CredentialKind,
    Entitlement,
    Grant,
    User,
)
from skep.api.types.cluster_networks import NetworkSpec
from skep.api.types.configs import ConfigSpec
from skep.api.types.deploys.contents import Cause
from skep.api.types.distribution.trust import CosignSigner, Signer, TrustPolicy, TrustRule
from skep.api.types.nodes import NodeRole, NodeSpec
from skep.api.types.objects import Annotations, Driver
from skep.api.types.secrets import SecretSpec
from skep.api.types.swarm import SwarmSpec
from skep.api.types.tasks import TaskState, TaskStatus
from tests.unit.manager.state.core.builders import node, service, state_after, task

GOLDEN_DIRECTORY = Path(__file__).parents[5] / "tests" / "data" / "store"


def golden_state(schema: int = SCHEMA) -> StoreState:
    """Return the state in a schema's golden snapshot."""
    raised = state_after(lambda tx: tx.raise_schema(schema), index=40) if schema > 1 else None
    return state_after(partial(_create, schema=schema), state=raised, index=41)


def _create(tx: Transaction, schema: int) -> None:
    rotation = RootRotation(certificate="new", key="new key", cross_signed="cross")
    root = RootCA(certificate="pem", key="key", digest="d", worker_token="w", rotation=rotation)
    tx.clusters.create(
        Cluster(id="c1", spec=SwarmSpec(Name="default"), root=root, removed_nodes={"n9": 5})
    )
    certificate = NodeCertificate(state=IssuanceState.ISSUED, certificate=b"chain")
    tx.nodes.create(
        replace(
            node("n1", "host"),
            spec=NodeSpec(Labels={"zone": "a"}, Role="manager"),
            role=NodeRole.MANAGER,
            manager=ManagerMember(raft_id=2**63 + 1, address="10.0.0.1:2377"),
            certificate=certificate,
        )
    )
    web = tx.services.create(service("s1", "web", ("secret1",)))
    tx.tasks.create(
        replace(
            task("t1", web, node_id="n1"),
            desired_state=TaskState.RUNNING,
            status=TaskStatus(State=TaskState.STARTING, Message="starting"),
            networks=[TaskNetwork(network_id="net1", addresses=["10.0.1.2/24"])],
        )
    )
    tx.networks.create(Network(id="net1", spec=NetworkSpec(Name="front", Attachable=True)))
    tx.secrets.create(Secret(id="secret1", spec=SecretSpec(Name="password", Data=b"\0\xff")))
    tx.configs.create(Config(id="config1", spec=ConfigSpec(Name="settings", Data=b"a: b")))
    tx.volumes.create(
        Volume(id="v1", annotations=Annotations(Name="data"), driver=Driver(Name="csi"))
    )
    tx.extensions.create(Extension(id="e1", annotations=Annotations(Name="things")))
    if schema >= 2:
        tx.revisions.create(
            Revision(id="s1.1", service_id="s1", number=1, spec=web.spec, author="ann@host")
        )
        tx.rollouts.create(Rollout(id="s1", stable=1, canary=2, steps=[Step(10, 5), Step(100)]))
    if schema >= 3:
        record = VersionRecord(number=2, created_ns=1, author="root", cause=Cause.ROTATED)
        tx.configs.update(replace(tx.configs.require("config1"), records=[record]))
        _create_certificate(tx)
        grant = Grant(User="ann", Role="viewer", Scope="shop", Entitlements=[Entitlement.DEVICES])
        access_policy = AccessPolicy(Scopes=[AccessScope(Name="shop")], Grants=[grant])
        tx.access_settings.create(AccessSettings(id="access", policy=access_policy))
        tx.users.create(StoredUser(id="u1", user=User(ID="u1", Name="ann", Groups=["ops"])))
        credential = Credential(
            ID="c1", Kind=CredentialKind.TOKEN, UserID="u1", Created=1, Expires=2
        )
        tx.credentials.create(StoredCredential(id="c1", credential=credential))
        tx.used_id_tokens.create(UsedIdToken(id="d1", expires_s=2))
        tx.sync_problems.create(SyncProblem(id="vault", reason="Vault is sealed"))
        _add_trust_policy(tx)
        tx.signing_keys.create(SigningKey(id="sk1", private_pem="KEY", public_jwk={"kty": "RSA"}))
        tx.claims.create(
            Claim(id="cl1", service_name="web", slot=1, node_id="n1", volumes=["data"])
        )
        snapshot = StackSnapshot(services={"web": SavedService(web.spec)})
        tx.stack_revisions.create(
            StackRevision(id="st1", stack="shop", number=1, snapshot=snapshot)
        )
    if schema >= 4:
        tx.node_volumes.create(NodeVolume(id="nv1", node_id="n1", name="data", owner="shop"))
        tx.volume_inventories.create(VolumeInventory(id="n1", digest="d", is_complete=True))
        tags = [LocalTag("1", "n1", 5)]
        tx.local_images.create(LocalImage(id="li1", digest="d", holder_ids=["n1"], tags=tags))
        good, failure = (
            GoodBackup(time_ns=5, snapshot_id="s"),
            BackupFailure(time_ns=6, message="m"),
        )
        tx.volume_backups.create(VolumeBackup(id="vb1", last_good=good, failure=failure))
        tx.backup_repositories.create(BackupRepository(id="br1", check=Upkeep(failure=failure)))
        alert = Alert(
            key="k",
            kind="volume",
            name="data",
            level="error",
            reason="backup-late",
            message="late",
            command="skep status",
            since_ns=1,
        )
        batch = [AlertEvent(AlertEventType.PROBLEM, alert, 1)]
        tx.alert_queues.create(AlertQueue(id="swarm", alerts=[alert], batch=batch, batches_ns=[1]))
        cleanups = [Cleanup(node_id="n1", volume="data")]
        tx.volume_operations.create(VolumeOperation(id="vo1", volumes=["data"], cleanups=cleanups))
    if schema >= 5:
        tx.revocations.create(Revocation(id="rv1", name="key", records=[record], digests=[b"d"]))
        tx.sealing_keys.create(SealingKey(id="se1", key=b"KEY"))
        copied = [CopiedVolume(name="data", owner="shop")]
        tx.standby_copies.create(StandbyCopy(id="sc1", node_id="n1", volumes=copied, time_ns=1))
    if schema >= 6:
        clones = (Clone(address="10.0.0.2", hostname="copy"),)
        tx.node_machines.create(NodeMachine(id="n1", mark=DiskMark(2, 3), clones=clones))
    tx.resources.create(
        Resource(id="r1", annotations=Annotations(Name="one"), kind="things", payload=b"\x01")
    )


def _add_trust_policy(tx: Transaction) -> None:
    policy = TrustPolicy(
        Signers=[Signer(Name="release", Cosign=CosignSigner(PublicKey="KEY"))],
        Rules=[TrustRule(Repositories=["*"], Signers=["release"])],
    )
    tx.clusters.update(replace(tx.clusters.require("c1"), trust_policy=policy))
    check = ImageCheck(image="web:1", fingerprint="ab", expires_ns=9)
    tx.services.update(replace(tx.services.require("s1"), image_checks=[check]))


def _create_certificate(tx: Transaction) -> None:
    directory = "https://ca.example/directory"
    tx.acme_accounts.create(AcmeAccount(id=ACCOUNT_ID, key=b"key", thumbprint="thumb"))
    issued = IssuedCertificate(
        pem=b"pem", directory=directory, received_ns=2, not_before_ns=1, not_after_ns=9, renew_ns=6
    )
    tx.certificates.create(
        Certificate(
            id="cert1",
            host="shop.example",
            issued=issued,
            order=PendingOrder(url=f"{directory}/1", directory=directory, key=b"key", placed_ns=7),
            failure=OrderFailure(reason="down", at_ns=8, count=1, settings="digest"),
        )
    )


def main() -> None:
    """Write the golden snapshot of the current schema; fail if it exists."""
    GOLDEN_DIRECTORY.mkdir(exist_ok=True)
    data = b"".join(encode_snapshot(golden_state()))
    with (GOLDEN_DIRECTORY / f"schema-{SCHEMA}.dump").open("xb") as file:
        file.write(data)


if __name__ == "__main__":
    main()
