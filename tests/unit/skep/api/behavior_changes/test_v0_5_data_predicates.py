"""The rows on volumes and backups name the services that they affect, and no others."""

import pytest
from msgspec.structs import replace

from skep.api.behavior_changes import v0_5_data as rows
from skep.api.behavior_changes.change import BehaviorChange
from skep.api.behavior_changes.stored import StoredObjects
from skep.api.types.containers import Mount, VolumeOptions
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import ReplicatedService, ServiceMode, ServiceSpec
from skep.api.types.swarm import SwarmSpec
from skep.api.types.tasks import ContainerSpec, Placement, TaskSpec

DAILY = {"skep.backup.schedule": "@daily"}
STOP = DAILY | {"skep.backup.stop": "true"}
DUMP = DAILY | {"skep.backup.dump": "dump", "skep.backup.load": "load"}
ANYWHERE = {"skep.stateful": "false"}


def volume(name="data", target="/data", labels=None, **fields):
    options = VolumeOptions(Labels=labels or {}, Subpath=fields.pop("subpath", ""))
    return Mount(Type="volume", Source=name, Target=target, VolumeOptions=options, **fields)


def app(*mounts, image="web", labels=None, count=1, args=(), on=None):
    container = ContainerSpec(Image=image, Args=[*args], Mounts=[*mounts])
    placement = Placement(Constraints=[f"node.hostname == {on}"]) if on else None
    return ServiceSpec(
        Labels={NAMESPACE_LABEL: "app"} | (labels or {}),
        Mode=ServiceMode(Replicated=ReplicatedService(Replicas=count)),
        TaskTemplate=TaskSpec(ContainerSpec=container, Placement=placement),
    )


def redis(mount=None, **options):
    return app(mount or volume(), image="redis:8", **options)


def list_affected(row, *specs, swarm_labels=None):
    named = [replace(spec, Name=name) for name, spec in zip("ab", specs, strict=False)]
    stored = StoredObjects(services=named, swarm=SwarmSpec(Labels=swarm_labels or {}))
    return "".join(row.affects(stored))


DATA, LOG = volume(), volume("log", "/log")
CACHE = volume("cache", "/cache", {"skep.volume": "cache"})
AFFECTED_AND_NOT = {
    "VOLUME_SETS": (app(DATA, LOG, labels=DAILY), app(DATA, CACHE, labels=DAILY)),
    "STOPPED_VOLUME_SETS": (app(DATA, LOG, labels=STOP), app(DATA, LOG, labels=DAILY)),
    "RESTARTED_TASK_CONTAINERS": (app(DATA), app(DATA, count=2)),
    "ENDED_TASK_CONTAINERS": (app(DATA), app(CACHE)),
    "DATABASE_MOUNTS": (redis(labels=DAILY), redis(labels=STOP)),
    "VOLUMES_OF_ABSENT_DAEMONS": (app(DATA, labels=ANYWHERE), app(DATA)),
    "BACKED_UP_VOLUMES_OF_ABSENT_DAEMONS": (
        app(DATA, labels=ANYWHERE | DAILY),
        app(DATA, labels=ANYWHERE),
    ),
    "IMAGE_VOLUME_BACKUPS": (app(volume(labels=DAILY)), app(DATA, labels=DAILY)),
    "RESTORE_ROLLBACKS": (app(DATA, labels=DAILY), app(DATA)),
    "OUTDATED_BACKUPS": (app(DATA, labels=DAILY), app(DATA)),
    "DOUBTFUL_SNAPSHOTS": (app(DATA, labels=DAILY), app(DATA)),
    "DOUBTFUL_BACKUP_FINDINGS": (app(DATA, labels=DAILY), app(DATA)),
    "TRIAL_RESTORES": (app(DATA, labels=DAILY), app(DATA, labels={"skep.backup.schedule": "off"})),
    "LOADS_WITHOUT_EFFECT": (app(DATA, labels=DUMP), app(DATA, labels=STOP)),
    "LOADS_ELSEWHERE": (app(volume(labels=DUMP)), app(DATA, labels=STOP)),
    "LOAD_ARGUMENTS": (
        app(DATA, labels=DUMP | {"skep.backup.load": 'load "$@"'}),
        app(DATA, labels=DUMP),
    ),
}


@pytest.mark.parametrize("name", AFFECTED_AND_NOT)
def test_row_names_only_the_affected_service(name):
    assert list_affected(getattr(rows, name), *AFFECTED_AND_NOT[name]) == "a"


def test_no_row_names_a_stateless_service():
    changes = [row for row in vars(rows).values() if isinstance(row, BehaviorChange)]
    swarm_labels = {"skep.backup.repository": "backups"}

    assert {list_affected(row, app(), swarm_labels=swarm_labels) for row in changes} == {""}


def test_repository_of_the_swarm_permits_backups_of_any_volume():
    labels = {"skep.backup.repository": "backups"}

    assert list_affected(rows.RESTORE_ROLLBACKS, app(DATA), app(CACHE), swarm_labels=labels) == "a"


SERVERS = {
    "two servers": (redis(args=["redis-server", "--dbfilename", "a"]), redis(), "ab"),
    "two stacks": (redis(), redis(labels={NAMESPACE_LABEL: "other"}), "ab"),
    "replicas": (redis(count=2), app(DATA), "a"),
    "client": (redis(), redis(args=["redis-cli", "monitor"]), ""),
    "web and worker": (app(DATA), app(DATA), ""),
    "reader": (redis(), redis(volume(ReadOnly=True)), ""),
    "no replica": (redis(), redis(count=0), ""),
    "other volume": (redis(), redis(volume("other")), ""),
    "other subpath": (redis(volume(subpath="a")), redis(volume(subpath="b")), ""),
    "other node": (redis(on="one"), redis(on="two"), ""),
    "shared": (redis(), redis(volume(labels={"skep.volume": "shared"})), ""),
    "no home": (redis(labels=ANYWHERE), redis(labels=ANYWHERE), ""),
    "no database": (*[redis(labels={"skep.database": "none"})] * 2, ""),
    "volume per replica": (redis(volume("data-{{.Task.Slot}}"), count=2), app(), ""),
    "volume per service": (*[redis(volume("{{.Service.Name}}"))] * 2, ""),
}


@pytest.mark.parametrize(("first", "second", "names"), SERVERS.values(), ids=SERVERS)
def test_second_servers_are_named_only_if_the_level_keeps_one_out(first, second, names):
    assert list_affected(rows.SECOND_DATABASE_SERVERS, first, second) == names
