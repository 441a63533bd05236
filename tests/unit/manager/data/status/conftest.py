"""A simulated cluster whose records of backups the test writes itself."""

from contextlib import closing

import pytest
from msgspec.structs import replace

from manager.state.objects.backup import BackupFailure, GoodBackup, VolumeBackup, backup_record_id
from tests.stateful.cluster import Cluster


class RecordedCluster(Cluster):
    """A cluster in which no backup runs."""

    @property
    def now_ns(self):
        return self.clock.now_ns()

    def store(self, table, item):
        def change(tx):
            rows = getattr(tx, table)
            old = rows.get(item.id)
            rows.create(item) if old is None else rows.update(replace(item, meta=old.meta))

        self.call(self.leader.store.update(change))

    def record(self, volume="rows", *, schedule="0 * * * *", size=9, failures=0, error="no space"):
        """Store a good backup of this moment, and failures after it."""
        failure = BackupFailure(time_ns=self.now_ns, message=error, count=failures)
        record = VolumeBackup(
            id=backup_record_id(volume),
            volume=volume,
            schedule=schedule,
            scheduled_ns=self.now_ns,
            last_good=GoodBackup(time_ns=self.now_ns, snapshot_id="s", size_bytes=size),
            failure=failure if failures else None,
        )
        self.store("volume_backups", record)


@pytest.fixture
def cluster():
    with closing(RecordedCluster()) as cluster:
        yield cluster
