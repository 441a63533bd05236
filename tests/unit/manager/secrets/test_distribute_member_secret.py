"""The secret of PostgreSQL's members changes only while their group is stopped."""

import pytest
from msgspec.structs import replace

from manager.secrets.kinds import SECRET
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.update import update_service
from skep.api.access.principal import SYSTEM
from skep.api.errors import InvalidArgument
from tests.stateful.invariants import live_tasks
from tests.stateful.specs import with_container
from tests.unit.manager.data.groups import Groups, group
from tests.unit.manager.orchestrator.core.world import replicas
from tests.unit.manager.stacks.harness import stack

MEMBERS = with_container(
    group(secrets=("shop_key",)),
    Command=["skep-member"],
    Env=["SKEP_MEMBER_SECRET_FILE=/run/secrets/shop_key"],
)


@pytest.fixture
def groups():
    world = Groups()
    world.deploy(stack(MEMBERS, key=b"old"))
    yield world
    world.close()


def update(groups, spec):
    groups.call(update_service(groups.env, spec.Name, groups.get("db").meta.version_index, spec))
    groups.wait(10)


def rotate(groups):
    return groups.call(rotate_secret_or_config(groups.env, SECRET, "shop_key", b"new", SYSTEM))


def deploy(groups):
    groups.start(stack(MEMBERS, key=b"new"))


def drop_secret(groups):
    update(groups, with_container(groups.get("db").spec, Secrets=[]))


@pytest.mark.parametrize("change", [rotate, deploy, drop_secret])
def test_running_group_refuses_another_secret(groups, change):
    before = groups.get("db").spec, groups.secrets

    with pytest.raises(InvalidArgument, match="docker service scale shop_db=0"):
        change(groups)

    assert (groups.get("db").spec, groups.secrets) == before


def test_stopped_group_starts_with_the_new_secret(groups):
    update(groups, replace(groups.get("db").spec, Mode=replicas(0)))
    new_id = rotate(groups).ID
    update(groups, replace(groups.get("db").spec, Mode=replicas(3)))

    tasks = live_tasks(groups.view, groups.get("db"))
    assert [t.spec.ContainerSpec.Secrets[0].SecretID for t in tasks if t.running_ns] == [new_id] * 3
