"""Sealed secrets meet rotations, rollbacks, revocations and reverted commits."""

from __future__ import annotations

from contextlib import closing

import pytest
from msgspec import msgpack
from msgspec.structs import replace

from manager.secrets.core.versions import MAX_REMOVED_VALUES
from manager.secrets.kinds import SECRET
from manager.secrets.retention_loop import REMOVAL_GRACE_S
from manager.secrets.revoke import revoke_version
from manager.secrets.rollback import roll_back_secret_or_config
from manager.secrets.rotate import prepare_variable_rotation
from manager.secrets.sealed.operations import retire_key, rotate_key
from manager.services.update import roll_back_service
from manager.stacks.core.refusals import StackRefused
from manager.stacks.status import inspect_stack
from skep.api.access.principal import SYSTEM
from skep.api.types.contents import ContentVersion
from skep.api.types.secrets import SecretSpec
from skep.api.types.stacks import DeployState, StackDefaults
from tests.unit.manager.secrets.sealed.harness import SealedShop, to_file
from tests.unit.manager.stacks.harness import BROKEN, service, stack
from tests.unit.manager.stacks.releases import app


@pytest.fixture
def shop():
    with closing(SealedShop()) as cluster:
        yield cluster


def rotate(shop, variable, value):
    version = ContentVersion(Data=value.encode())
    shop.call(shop.env.store.update(prepare_variable_rotation("shop_key", variable, version, "")))
    shop.wait(60)


def refuses_door():
    return pytest.raises(StackRefused, match=r"has replaced \(DOOR\): seal the present")


def test_sealing_the_deployed_env_file_restarts_nothing(shop):
    shop.deploy(stack(service("web", secrets=("shop_key",)), key=b"# c\r\nB='b'\r\nA=a$B\r\n"))
    version = shop.get("web").spec_version

    shop.release(shop.seal(A="ab", B="b"))

    assert shop.release(shop.seal(B="b", A="ab")).IsUnchanged
    assert (len(shop.secrets), shop.get("web").spec_version) == (1, version)


@pytest.mark.slow_cases
@pytest.mark.parametrize("defaults", [*StackDefaults])
def test_reverted_file_deploys_its_code_and_keeps_the_present_value(shop, defaults):
    shop.release(old := shop.seal(b"old"), Defaults=defaults)
    shop.release(shop.seal(b"new"))

    [hazard] = shop.release(old, "v2").Hazards

    assert (shop.data, shop.images) == (b"new", {"web": ["v2", "v2"]})
    assert hazard.Remedy.startswith("seal the present value")
    shop.release(old, "v2", RestoreSecrets=True)
    assert shop.data == b"old"


@pytest.mark.parametrize(
    "edits", [1, pytest.param(MAX_REMOVED_VALUES + 20, marks=pytest.mark.slow)]
)
def test_one_reverted_line_is_refused_even_after_its_version_is_removed(shop, edits):
    old = shop.seal(DOOR="sesame")
    shop.release(old | shop.seal(OTHER="first"))
    for number in range(edits):
        shop.release(lines := shop.seal(DOOR="barley", OTHER=f"v{number}"))
    shop.wait(2 * REMOVAL_GRACE_S)
    assert any(b"sesame" in data for data in shop.secrets) == (edits == 1)

    for line in (old, shop.seal(DOOR="sesame")):
        with refuses_door():
            shop.release(lines | line)


def test_reverted_setting_is_deployed(shop):
    shop.release(old := shop.seal(DOOR="sesame", LOG_LEVEL="info"))
    shop.release(old | shop.seal(LOG_LEVEL="debug"))

    shop.release(old)

    assert shop.variables["LOG_LEVEL"] == "info"


def test_rotated_variable_stays_until_it_is_sealed_too(shop):
    shop.release(lines := shop.seal(DOOR="sesame", OTHER="a"))
    rotate(shop, "DOOR", "bar ley")

    assert shop.release(lines).Changes == []
    with refuses_door():
        shop.release(lines | shop.seal(OTHER="b"))
    response = shop.release(lines | shop.seal(DOOR="bar ley"))
    assert (response.Changes, response.Hazards) == ([], [])


def test_failed_rotation_of_one_variable_excuses_no_other(shop):
    shop.release(old := shop.seal(DOOR="sesame", OTHER="a"))
    shop.release(new := old | shop.seal(DOOR="barley"))
    rotate(shop, "OTHER", "wrong")
    web = shop.get("web")
    shop.call(roll_back_service(shop.env, web.id, web.meta.version_index))
    shop.wait(60)

    with refuses_door():
        shop.release(old | shop.seal(THIRD="c"))
    shop.release(new | shop.seal(THIRD="c"))
    assert shop.variables == {"DOOR": "barley", "OTHER": "a", "THIRD": "c"}


def test_failed_deploy_can_be_reverted_or_repeated(shop):
    shop.release(old := shop.seal(DOOR="sesame"))
    shop.release(new := shop.seal(DOOR="barley"), BROKEN)

    shop.release(old | shop.seal(OTHER="a"))
    assert shop.variables["DOOR"] == "sesame"
    shop.release(new | shop.seal(OTHER="a"))
    assert shop.variables["DOOR"] == "barley"


def test_rollback_keeps_the_present_value_and_needs_no_key(shop):
    [key] = shop.call(rotate_key(shop.env))
    shop.release(shop.seal(DOOR="sesame"))
    shop.release(shop.seal(DOOR="barley"), "v2")
    shop.call(rotate_key(shop.env))
    shop.call(retire_key(shop.env, key.ID))

    assert (shop.roll_back(), shop.variables) == (DeployState.DEPLOYED, {"DOOR": "barley"})


def test_after_a_secrets_rollback_either_line_deploys(shop):
    shop.release(old := shop.seal(DOOR="sesame"))
    shop.release(new := shop.seal(DOOR="barley"))
    shop.call(roll_back_secret_or_config(shop.env, SECRET, "shop_key", 0, SYSTEM))
    shop.wait(60)

    assert shop.release(old).Hazards == []
    shop.release(new)
    assert shop.variables == {"DOOR": "barley"}


def test_pruned_secret_returns_only_with_its_last_value(shop):
    shop.release(old := shop.seal(b"old"))
    shop.release(new := shop.seal(b"new"))
    shop.deploy(stack(service("web")), Prune=True)

    with pytest.raises(StackRefused, match="replaced before the secret was removed"):
        shop.release(old)
    shop.release(new)
    assert shop.data == b"new"


@pytest.mark.parametrize("target", ["shop", "shop-new"])
def test_revoked_line_returns_by_no_flag_and_in_no_new_stack(shop, target):
    shop.release(shop.seal(DOOR="sesame", OTHER="a"))
    shop.release(shop.seal(DOOR="barley", OTHER="a"))
    shop.wait(60)
    shop.call(revoke_version(shop.env, "shop_key", 1))
    lines = shop.seal(stack=target, DOOR="sesame", OTHER="b")

    with pytest.raises(StackRefused, match=r"DOOR was revoked.*or a new one$"):
        shop.release(lines, stack=target, RestoreSecrets=True)


@pytest.mark.slow_cases
@pytest.mark.parametrize("end", ["success", "failure", "rollback", "replacement"])
def test_opened_value_is_in_no_response_and_leaves_the_revision_with_its_step(shop, end):
    def has_value(*objects):
        return b"sesame" in msgpack.encode(objects)

    shop.deploy(app("v1"))
    spec = app("v2", db=BROKEN if end == "failure" else "db2")
    spec = replace(spec, Secrets=[SecretSpec(Name="shop_key")])
    sealed = [to_file(shop.seal(DOOR="sesame"))]

    responses = shop.plan(spec, SealedSecrets=sealed), shop.start(spec, SealedSecrets=sealed)

    assert has_value(*shop.view.stack_revisions)
    assert not has_value(*responses, inspect_stack(shop.env, "shop"))
    if end == "rollback":
        shop.roll_back()
    elif end == "replacement":
        shop.start(app("v3"), Replace=True)
    shop.settle()
    assert not has_value(*shop.view.stack_revisions)
    assert has_value(*shop.view.secrets) == (end == "success")
