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
from tests.unit.manager.secrets.sealed.harness import (
    deploy_sealed,
    get_key_data,
    get_key_variables,
    seal,
    to_file,
)
from tests.unit.manager.stacks.harness import BROKEN, Shop, service, stack
from tests.unit.manager.stacks.releases import app


@pytest.fixture
def shop():
    with closing(Shop()) as cluster:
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

    deploy_sealed(shop, seal(shop, A="ab", B="b"))

    assert deploy_sealed(shop, seal(shop, B="b", A="ab")).IsUnchanged
    assert (len(shop.secrets), shop.get("web").spec_version) == (1, version)


@pytest.mark.slow_cases
@pytest.mark.parametrize("defaults", [*StackDefaults])
def test_reverted_file_deploys_its_code_and_keeps_the_present_value(shop, defaults):
    deploy_sealed(shop, old := seal(shop, b"old"), Defaults=defaults)
    deploy_sealed(shop, seal(shop, b"new"))

    [hazard] = deploy_sealed(shop, old, "v2").Hazards

    assert (get_key_data(shop), shop.images) == (b"new", {"web": ["v2", "v2"]})
    assert hazard.Remedy.startswith("seal the present value")
    deploy_sealed(shop, old, "v2", RestoreSecrets=True)
    assert get_key_data(shop) == b"old"


@pytest.mark.parametrize(
    "edits", [1, pytest.param(MAX_REMOVED_VALUES + 20, marks=pytest.mark.slow)]
)
def test_one_reverted_line_is_refused_even_after_its_version_is_removed(shop, edits):
    old = seal(shop, DOOR="sesame")
    deploy_sealed(shop, old | seal(shop, OTHER="first"))
    for number in range(edits):
        deploy_sealed(shop, lines := seal(shop, DOOR="barley", OTHER=f"v{number}"))
    shop.wait(2 * REMOVAL_GRACE_S)
    assert any(b"sesame" in data for data in shop.secrets) == (edits == 1)

    for line in (old, seal(shop, DOOR="sesame")):
        with refuses_door():
            deploy_sealed(shop, lines | line)


def test_reverted_setting_is_deployed(shop):
    deploy_sealed(shop, old := seal(shop, DOOR="sesame", LOG_LEVEL="info"))
    deploy_sealed(shop, old | seal(shop, LOG_LEVEL="debug"))

    deploy_sealed(shop, old)

    assert get_key_variables(shop)["LOG_LEVEL"] == "info"


def test_rotated_variable_stays_until_it_is_sealed_too(shop):
    deploy_sealed(shop, lines := seal(shop, DOOR="sesame", OTHER="a"))
    rotate(shop, "DOOR", "bar ley")

    assert deploy_sealed(shop, lines).Changes == []
    with refuses_door():
        deploy_sealed(shop, lines | seal(shop, OTHER="b"))
    response = deploy_sealed(shop, lines | seal(shop, DOOR="bar ley"))
    assert (response.Changes, response.Hazards) == ([], [])


def test_failed_rotation_of_one_variable_excuses_no_other(shop):
    deploy_sealed(shop, old := seal(shop, DOOR="sesame", OTHER="a"))
    deploy_sealed(shop, new := old | seal(shop, DOOR="barley"))
    rotate(shop, "OTHER", "wrong")
    web = shop.get("web")
    shop.call(roll_back_service(shop.env, web.id, web.meta.version_index))
    shop.wait(60)

    with refuses_door():
        deploy_sealed(shop, old | seal(shop, THIRD="c"))
    deploy_sealed(shop, new | seal(shop, THIRD="c"))
    assert get_key_variables(shop) == {"DOOR": "barley", "OTHER": "a", "THIRD": "c"}


def test_failed_deploy_can_be_reverted_or_repeated(shop):
    deploy_sealed(shop, old := seal(shop, DOOR="sesame"))
    deploy_sealed(shop, new := seal(shop, DOOR="barley"), BROKEN)

    deploy_sealed(shop, old | seal(shop, OTHER="a"))
    assert get_key_variables(shop)["DOOR"] == "sesame"
    deploy_sealed(shop, new | seal(shop, OTHER="a"))
    assert get_key_variables(shop)["DOOR"] == "barley"


def test_rollback_keeps_the_present_value_and_needs_no_key(shop):
    [key] = shop.call(rotate_key(shop.env))
    deploy_sealed(shop, seal(shop, DOOR="sesame"))
    deploy_sealed(shop, seal(shop, DOOR="barley"), "v2")
    shop.call(rotate_key(shop.env))
    shop.call(retire_key(shop.env, key.ID))

    assert (shop.roll_back(), get_key_variables(shop)) == (DeployState.DEPLOYED, {"DOOR": "barley"})


def test_after_a_secrets_rollback_either_line_deploys(shop):
    deploy_sealed(shop, old := seal(shop, DOOR="sesame"))
    deploy_sealed(shop, new := seal(shop, DOOR="barley"))
    shop.call(roll_back_secret_or_config(shop.env, SECRET, "shop_key", 0, SYSTEM))
    shop.wait(60)

    assert deploy_sealed(shop, old).Hazards == []
    deploy_sealed(shop, new)
    assert get_key_variables(shop) == {"DOOR": "barley"}


def test_pruned_secret_returns_only_with_its_last_value(shop):
    deploy_sealed(shop, old := seal(shop, b"old"))
    deploy_sealed(shop, new := seal(shop, b"new"))
    shop.deploy(stack(service("web")), Prune=True)

    with pytest.raises(StackRefused, match="replaced before the secret was removed"):
        deploy_sealed(shop, old)
    deploy_sealed(shop, new)
    assert get_key_data(shop) == b"new"


@pytest.mark.parametrize("target", ["shop", "shop-new"])
def test_revoked_line_returns_by_no_flag_and_in_no_new_stack(shop, target):
    deploy_sealed(shop, seal(shop, DOOR="sesame", OTHER="a"))
    deploy_sealed(shop, seal(shop, DOOR="barley", OTHER="a"))
    shop.wait(60)
    shop.call(revoke_version(shop.env, "shop_key", 1))
    lines = seal(shop, stack=target, DOOR="sesame", OTHER="b")

    with pytest.raises(StackRefused, match=r"DOOR was revoked.*or a new one$"):
        deploy_sealed(shop, lines, stack=target, RestoreSecrets=True)


@pytest.mark.slow_cases
@pytest.mark.parametrize("end", ["success", "failure", "rollback", "replacement"])
def test_opened_value_is_in_no_response_and_leaves_the_revision_with_its_step(shop, end):
    def has_value(*objects):
        return b"sesame" in msgpack.encode(objects)

    shop.deploy(app("v1"))
    spec = app("v2", db=BROKEN if end == "failure" else "db2")
    spec = replace(spec, Secrets=[SecretSpec(Name="shop_key")])
    sealed = [to_file(seal(shop, DOOR="sesame"))]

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
