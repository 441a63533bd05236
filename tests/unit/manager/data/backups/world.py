"""The simulated cluster with two teams, volumes, and repositories in memory."""

from __future__ import annotations

from unittest import mock

from msgspec.structs import replace

from manager.data.backups.start import back_up_volumes, check_repositories
from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from manager.state.objects.backup import backup_record_id
from manager.state.refs import get_cluster
from skep.api.types.containers import Mount, VolumeOptions
from skep.api.types.data.backups import BackupRequest, CheckRequest
from skep.api.types.secrets import SecretSpec
from skep.process.times import DAY_NS
from tests.fakes.repositories import FakeRepositories
from tests.stateful import virtual_time
from tests.unit.manager.access.admission.harness import Teams

S3 = "s3:https://s3.test/backups"
MINUTELY = "* * * * *"


def env_file(address=S3, password="hunter2"):
    keys = "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=key\n" if address.startswith("s3:") else ""
    return f"RESTIC_REPOSITORY={address}\nRESTIC_PASSWORD={password}\n{keys}".encode()


def backup(**values):
    """Return backup labels: `on_deploy` stands for `skep.backup.on-deploy`."""
    return {f"skep.backup.{key.replace('_', '-')}": value for key, value in values.items()}


def volume(name, target="/data", **values):
    options = VolumeOptions(Labels=backup(**values))
    return Mount(Type="volume", Source=name, Target=target, VolumeOptions=options)


class BackupShop(Teams):
    """The swarm's repository is the secret `backups`."""

    def __init__(self) -> None:
        super().__init__()
        self._epoch = mock.patch.object(virtual_time, "_EPOCH_NS", virtual_time._EPOCH_NS)
        self._epoch.start()
        self.restic = FakeRepositories()
        self.leader.tunnels.take_step = self.restic.take_step
        self.replace_leader(0, from_snapshot=False)  # it starts the loops that send steps
        self.wait(1)
        self.add_repository("backups")
        self.label_swarm(repository="backups")

    def close(self) -> None:
        super().close()
        self._epoch.stop()
        assert self.restic.overlaps == []

    def skip_days(self, days) -> None:
        """Set the wall clock forward, and wait until the schedules have noticed."""
        virtual_time._EPOCH_NS += int(days * DAY_NS)
        self.wait(75)

    def add_repository(self, name, address=S3, user="root") -> None:
        spec = SecretSpec(Name=name, Data=env_file(address))
        self.call(create_object(self.env_of(user), SECRET, spec))

    def label_swarm(self, **values) -> None:
        def change(tx):
            cluster = get_cluster(tx.clusters)
            spec = replace(cluster.spec, Labels=cluster.spec.Labels | backup(**values))
            tx.clusters.update(replace(cluster, spec=spec))

        self.call(self.env.store.update(change))

    def record(self, name):
        return self.view.volume_backups.get(backup_record_id(name))

    def repository(self, name="backups"):
        return self.view.backup_repositories.get(backup_record_id(name))

    def start_backups(self, *names, user="root"):
        return self.call(back_up_volumes(self.env_of(user), BackupRequest(Volumes=[*names])))

    def start_check(self, user="root", **fields):
        return self.call(check_repositories(self.env_of(user), CheckRequest(**fields)))

    def back_up(self, name, user="root"):
        return self.finish(self.start_backups(name, user=user))[0]

    def check(self, user="root", **fields):
        return self.finish(self.start_check(user, **fields))[-1]

    def finish(self, statuses):
        """Wait for operations to end, and return them."""
        for _ in range(600):
            operations = [self.view.volume_operations.require(status.ID) for status in statuses]
            if not any(operation.is_active for operation in operations):
                return operations
            self.wait(1)
        raise AssertionError(operations)
