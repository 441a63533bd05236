"""The simulated cluster with a repository that takes the cluster's own backups."""

from unittest import mock

import msgspec
from msgspec.structs import replace

from manager.data.cluster.core.start import start_requested_backup
from manager.data.cluster.driver import ClusterBackupDriver
from manager.data.cluster.loop import ClusterBackupLoop
from manager.data.drivers import create_drivers
from manager.data.operations.queries import render_operation
from manager.images.tracker import ImageTracker
from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from manager.state.objects.image import LocalImage, local_image_id
from manager.swarm.backup_file import AesGcmBackupCodec
from skep.api.ids import new_object_id
from skep.api.types.data import volume_steps as steps
from skep.api.types.data.cluster_backups import ClusterSnapshot
from skep.api.types.data.volume_operations import VolumeOperationKind
from skep.api.types.distribution.cluster_images import ImageReport, ReportedImage
from skep.api.types.secrets import SecretSpec
from tests.fakes.repositories import FakeRepositories
from tests.stateful import leader
from tests.unit.manager.data.backups.world import S3, BackupShop, env_file

KEY = "SKEPBACKUP-1-" + "+/" * 21 + "A="  # as `openssl rand -base64 32` may write it
APP = "docker.io/library/app"


class ClusterRepositories(FakeRepositories):
    """Also takes the steps of the cluster's backups. `refusing_ids` cannot write an image."""

    def __init__(self):
        super().__init__()
        self.cluster_snapshots = []
        self.staged = b""
        self.refusing_ids = set()

    @property
    def states(self):
        return [snapshot for snapshot in self.cluster_snapshots if snapshot.IsState]

    async def take_step(self, node_id, step):
        if isinstance(step, steps.StageState):
            self.staged = self.staged[: step.Offset] + step.Data
        if isinstance(step, steps.BackUpImage) and node_id in self.refusing_ids:
            return steps.StepEvent(Error="its layer is damaged")
        if hasattr(step, "Repository"):
            return await super().take_step(node_id, step)
        return steps.StepEvent(Result=msgspec.Raw(b"{}"))

    def _apply(self, repository, step):
        match step:
            case steps.ListClusterSnapshots():
                return self.cluster_snapshots
            case steps.ForgetClusterSnapshots():
                self.cluster_snapshots = [s for s in self.cluster_snapshots if s.ID not in step.IDs]
            case steps.BackUpImage():
                return self._add(step, IsState=False)
            case steps.BackUpState():
                return self._add(
                    step, Images=step.Images, IsComplete=step.IsComplete, Sequence=step.Sequence
                )
        return super()._apply(repository, step)

    def _add(self, step, **fields):
        self.cluster_snapshots.append(
            ClusterSnapshot(ID=self._new_id(), Origin=step.Origin, **fields)
        )
        return self.cluster_snapshots[-1].ID[:8]


class ClusterShop(BackupShop):
    """The swarm's repository is the secret `whole`, which has a cluster key."""

    def __init__(self):
        self._drivers = mock.patch.object(leader, "create_drivers", self._create_drivers)
        self._drivers.start()
        self._reports = {}
        super().__init__()
        self.restic = ClusterRepositories()
        self.leader.tunnels.take_step = self.restic.take_step
        self.add_keyed_repository("whole")
        self.label_swarm(repository="whole")

    def _create_drivers(self):
        store = self.leader.store
        self.tracker = ImageTracker(store, self.clock, self.leader.sessions)
        for node_id, images in self._reports.items():
            self.tracker.inventory.apply(node_id, ImageReport(SessionID="", Added=images))
        self.leader._spawn(ClusterBackupLoop(store, self.clock).run())
        driver = ClusterBackupDriver(AesGcmBackupCodec(), self.tracker)
        return {**create_drivers(), VolumeOperationKind.CLUSTER_BACKUP: driver}

    def close(self):
        self._drivers.stop()
        super().close()

    def add_keyed_repository(self, name, address=S3, key=KEY, user="root", labels=None):
        data = env_file(address) + f"SKEP_CLUSTER_KEY={key}\n".encode()
        spec = SecretSpec(Name=name, Data=data, Labels=labels or {})
        self.call(create_object(self.env_of(user), SECRET, spec))

    def write(self, change):
        return self.call(self.env.store.update(change))

    def add_image(self, digit, *node_ids, platforms=("linux/amd64",), is_recorded=True):
        """Put a local image on nodes, and return its pinned name."""
        digest = f"sha256:{digit * 64}"
        reported = ReportedImage(Repository=APP, Tag=digit, Digest=digest, Platforms=platforms)
        for node_id in node_ids:
            self._reports.setdefault(node_id, []).append(reported)
            self.tracker.inventory.apply(node_id, ImageReport(SessionID="", Added=[reported]))
        image = LocalImage(id=local_image_id(APP, digest, ""), repository=APP, digest=digest)
        image = replace(image, platforms=[*platforms], holder_ids=[*node_ids])
        if is_recorded:
            self.write(lambda tx: tx.local_images.create(image))
        return f"app:{digit}@{digest}"

    def start_cluster_backup(self, name=""):
        return self.write(
            lambda tx: render_operation(tx, start_requested_backup(tx, name, new_object_id()))
        )

    def back_up_cluster(self, name=""):
        return self.finish([self.start_cluster_backup(name)])[0]
