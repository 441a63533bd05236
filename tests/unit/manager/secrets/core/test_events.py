"""Events of rotations and rollbacks."""

from __future__ import annotations

from manager.secrets.core.events import to_version_event
from manager.secrets.kinds import SECRET
from manager.secrets.operations import remove_object
from manager.state.core.tables import SECRETS
from manager.state.core.watch import WatchFilter
from tests.fakes.service_cluster import service_cluster
from tests.unit.manager.secrets.harness import roll_back_secret, rotate, store_unnumbered_versions


async def test_only_new_versions_are_events() -> None:
    async with service_cluster() as cluster:
        with cluster.store.watch(WatchFilter(SECRETS)) as watch:
            await store_unnumbered_versions(cluster, 2)
            await rotate(cluster, b"new")
            await rotate(cluster, b"new")
            await roll_back_secret(cluster)
            await remove_object(cluster.cluster.env, SECRET, "key")
            changes = [change for batch in iter(watch.poll, []) for change in batch]

        events = filter(None, map(to_version_event, changes))

        rollback = {"version": "4", "restored": "2", "cause": "rollback", "author": "bob"}
        assert [(event.Action, event.Attributes) for event in events] == [
            ("rotate", {"name": "key", "version": "3", "cause": "rotated"}),
            ("rollback", {"name": "key", **rollback}),
        ]
