"""Sealed secrets meet rotations, rollbacks, revocations and reverted commits."""

from __future__ import annotations

import re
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
from manager.stacks.core.refusals import HazardsNotAccepted, StackRefused
from manager.stacks.status import inspect_stack
from skep.api.access.principal import SYSTEM
from skep.api.behavior_changes.v0_6 import APPLIED_SEALED_FILES
from skep.api.types.deploys.contents import ContentVersion
from skep.api.types.deploys.stacks import DeployState, StackDefaults
from skep.api.types.secrets import SecretSpec
from tests.unit.manager.secrets.sealed.harness import (
    deploy_sealed,
    get_key_data,
    get_key_variables,
    seal,
    to_file,
)
from tests.unit.manager.stacks.harness import BROKEN, Shop, service, stack
from tests.unit.manager.stacks.releases import app

OLDER_DEFAULTS = [d for d in StackDefaults if not d.includes(APPLIED_SEALED_FILES)]


@pytest.fixture
def shop():
    with closing(Shop()) as cluster:
        yield cluster


def rotate(shop, variable, value):
    version = ContentVersion(Data=value.encode())
    shop.call(
        shop.env.store.update(
            prepare_variable_rotation("shop_key", variable, version, "", shop.env.rights)
        )
    )
    shop.wait(60)


def stops_at_token():
    return pytest.raises(HazardsNotAccepted, match=r"has a replaced credential \(TOKEN\)")


def test_sealing_the_deployed_env_file_restarts_nothing(shop):
    shop.deploy(stack(service("web", secrets=("shop_key",)), key=b"# c\r\nB='b'\r\nA=a$B\r\n"))
    version = shop.get("web").spec_version

    deploy_sealed(shop, seal(shop, A="ab", B="b"))

    assert deploy_sealed(shop, seal(shop, B="b", A="ab")).IsUnchanged
    assert (len(shop.secrets), shop.get("web").spec_version) == (1, version)


@pytest.mark.slow_cases
@pytest.mark.parametrize("defaults", OLDER_DEFAULTS)
def test_with_older_defaults_a_reverted_file_deploys_only_its_code(shop, defaults):
    deploy_sealed(shop, old := seal(shop, b"old"), Defaults=defaults)
    deploy_sealed(shop, seal(shop, b"new"))

    [hazard] = deploy_sealed(shop, old, "v2").Hazards

    assert (get_key_data(shop), shop.images) == (b"new", {"web": ["v2", "v2"]})
    assert hazard.Remedy.startswith("seal the present value")
    deploy_sealed(shop, old, "v2", RestoreSecrets=True)
    assert get_key_data(shop) == b"old"


@pytest.mark.slow_cases
@pytest.mark.parametrize("defaults", OLDER_DEFAULTS)
def test_with_older_defaults_an_edited_file_with_a_replaced_credential_is_refused(shop, defaults):
    deploy_sealed(shop, old := seal(shop, TOKEN="sesame"), Defaults=defaults)
    deploy_sealed(shop, seal(shop, TOKEN="barley"))

    with pytest.raises(StackRefused, match=r"replaced credential \(TOKEN\).*--restore-secrets"):
        deploy_sealed(shop, old | seal(shop, OTHER="a"))


@pytest.mark.parametrize("flag", ["Accept", "RestoreSecrets"])
@pytest.mark.parametrize("variable", ["", "TOKEN"])
def test_reverted_credential_stops_the_whole_deploy_until_it_is_chosen(shop, variable, flag):
    old, new = (seal(shop, **{variable: value}) for value in ("sesame", "barley"))
    deploy_sealed(shop, old)
    deploy_sealed(shop, new)

    with pytest.raises(HazardsNotAccepted, match="has a replaced credential") as stop:
        deploy_sealed(shop, old, "v2")
    with pytest.raises(StackRefused, match="has a replaced credential"):
        deploy_sealed(shop, old, "v2", RestoreSecrets=False)

    assert (b"barley" in get_key_data(shop), shop.images) == (True, {"web": ["v1", "v1"]})
    choice = re.findall(r"--accept (\S+)", stop.value.message) if flag == "Accept" else True
    assert len(deploy_sealed(shop, old, "v2", **{flag: choice}).Hazards) == 1
    assert (b"sesame" in get_key_data(shop), shop.images) == (True, {"web": ["v2", "v2"]})


def test_lost_line_returns(shop):
    rest = seal(shop, LOG_LEVEL="info")
    deploy_sealed(shop, complete := rest | seal(shop, TOKEN="sesame"))
    deploy_sealed(shop, rest)

    assert deploy_sealed(shop, complete).Hazards == []
    assert get_key_variables(shop) == {"LOG_LEVEL": "info", "TOKEN": "sesame"}


def test_lost_line_does_not_return_over_its_successor(shop):
    rest = seal(shop, LOG_LEVEL="info")
    deploy_sealed(shop, complete := rest | seal(shop, TOKEN="sesame"))
    deploy_sealed(shop, rest)
    deploy_sealed(shop, rest | seal(shop, TOKEN="barley"))

    with stops_at_token():
        deploy_sealed(shop, complete)


def test_user_name_returns_with_a_new_password_even_after_a_revocation(shop):
    deploy_sealed(shop, seal(shop, DB_USER="shop_a", DB_PASSWORD="first"))
    deploy_sealed(shop, seal(shop, DB_USER="shop_b", DB_PASSWORD="second"))
    shop.wait(60)

    assert shop.call(revoke_version(shop.env, "shop_key", 1)).Variables == ["DB_PASSWORD"]
    deploy_sealed(shop, seal(shop, DB_USER="shop_a", DB_PASSWORD="third"))

    assert get_key_variables(shop) == {"DB_USER": "shop_a", "DB_PASSWORD": "third"}


def test_revocation_warns_if_it_finds_no_credential(shop):
    deploy_sealed(shop, seal(shop, DOOR="sesame"))
    deploy_sealed(shop, seal(shop, DOOR="barley"))
    shop.wait(60)

    response = shop.call(revoke_version(shop.env, "shop_key", 1))

    assert (response.Variables, response.Warnings) == (
        [],
        ["no replaced variable looks like a credential, so each value may return"],
    )


def test_rotation_shows_that_a_variable_with_a_neutral_name_is_a_credential(shop):
    deploy_sealed(shop, lines := seal(shop, DOOR="sesame"))
    rotate(shop, "DOOR", "barley")

    with pytest.raises(HazardsNotAccepted, match=r"replaced credential \(DOOR\)"):
        deploy_sealed(shop, lines)


@pytest.mark.parametrize(
    "edits", [1, pytest.param(MAX_REMOVED_VALUES + 20, marks=pytest.mark.slow)]
)
def test_one_reverted_line_stops_the_deploy_even_after_its_version_is_removed(shop, edits):
    old = seal(shop, TOKEN="sesame")
    deploy_sealed(shop, old | seal(shop, OTHER="first"))
    for number in range(edits):
        deploy_sealed(shop, lines := seal(shop, TOKEN="barley", OTHER=f"v{number}"))
    shop.wait(2 * REMOVAL_GRACE_S)
    assert any(b"sesame" in data for data in shop.secrets) == (edits == 1)

    for line in (old, seal(shop, TOKEN="sesame")):
        with stops_at_token():
            deploy_sealed(shop, lines | line)


@pytest.mark.parametrize("defaults", [StackDefaults.V0_5, StackDefaults.V0_6])
def test_changed_or_reverted_setting_is_deployed_without_a_remark(shop, defaults):
    deploy_sealed(shop, old := seal(shop, TOKEN="sesame", MAINTENANCE="off"), Defaults=defaults)

    responses = [deploy_sealed(shop, lines) for lines in (old | seal(shop, MAINTENANCE="on"), old)]

    assert get_key_variables(shop)["MAINTENANCE"] == "off"
    assert [r for r in responses if r.Hazards or "credential" in repr(r.Notes)] == []


def test_rotated_variable_stops_deploys_until_it_is_sealed_too(shop):
    deploy_sealed(shop, lines := seal(shop, TOKEN="sesame", OTHER="a"))
    rotate(shop, "TOKEN", "bar ley")

    for stale in (lines, lines | seal(shop, OTHER="b")):
        with stops_at_token():
            deploy_sealed(shop, stale)
    response = deploy_sealed(shop, lines | seal(shop, TOKEN="bar ley"))
    assert (response.Changes, response.Hazards) == ([], [])


def test_failed_rotation_of_one_variable_excuses_no_other(shop):
    deploy_sealed(shop, old := seal(shop, TOKEN="sesame", OTHER="a"))
    deploy_sealed(shop, new := old | seal(shop, TOKEN="barley"))
    rotate(shop, "OTHER", "wrong")
    web = shop.get("web")
    shop.call(roll_back_service(shop.env, web.id, web.meta.version_index))
    shop.wait(60)

    with stops_at_token():
        deploy_sealed(shop, old | seal(shop, THIRD="c"))
    deploy_sealed(shop, new | seal(shop, THIRD="c"))
    assert get_key_variables(shop) == {"TOKEN": "barley", "OTHER": "a", "THIRD": "c"}


def test_failed_deploy_can_be_reverted_or_repeated(shop):
    deploy_sealed(shop, old := seal(shop, TOKEN="sesame"))
    deploy_sealed(shop, new := seal(shop, TOKEN="barley"), BROKEN)

    deploy_sealed(shop, old | seal(shop, OTHER="a"))
    assert get_key_variables(shop)["TOKEN"] == "sesame"
    deploy_sealed(shop, new | seal(shop, OTHER="a"))
    assert get_key_variables(shop)["TOKEN"] == "barley"


def test_rollback_keeps_the_present_value_and_needs_no_key(shop):
    [key] = shop.call(rotate_key(shop.env))
    deploy_sealed(shop, seal(shop, TOKEN="sesame"))
    deploy_sealed(shop, seal(shop, TOKEN="barley"), "v2")
    shop.call(rotate_key(shop.env))
    shop.call(retire_key(shop.env, key.ID))

    assert (shop.roll_back(), get_key_variables(shop)) == (
        DeployState.DEPLOYED,
        {"TOKEN": "barley"},
    )


def test_after_a_secrets_rollback_either_line_deploys(shop):
    deploy_sealed(shop, old := seal(shop, TOKEN="sesame"))
    deploy_sealed(shop, new := seal(shop, TOKEN="barley"))
    shop.call(roll_back_secret_or_config(shop.env, SECRET, "shop_key", 0, SYSTEM))
    shop.wait(60)

    assert deploy_sealed(shop, old).Hazards == []
    deploy_sealed(shop, new)
    assert get_key_variables(shop) == {"TOKEN": "barley"}


def test_pruned_secret_returns_only_with_its_last_value(shop):
    deploy_sealed(shop, old := seal(shop, b"old"))
    deploy_sealed(shop, new := seal(shop, b"new"))
    shop.deploy(stack(service("web")), Prune=True)

    with pytest.raises(HazardsNotAccepted, match="has a replaced credential"):
        deploy_sealed(shop, old)
    deploy_sealed(shop, new)
    assert get_key_data(shop) == b"new"


@pytest.mark.parametrize("target", ["shop", "shop-new"])
def test_revoked_line_returns_by_no_flag_and_in_no_new_stack(shop, target):
    deploy_sealed(shop, seal(shop, TOKEN="sesame", OTHER="a"))
    deploy_sealed(shop, seal(shop, TOKEN="barley", OTHER="a"))
    shop.wait(60)
    shop.call(revoke_version(shop.env, "shop_key", 1))
    lines = seal(shop, stack=target, TOKEN="sesame", OTHER="b")

    with pytest.raises(StackRefused, match=r"TOKEN was revoked.*or a new one$"):
        deploy_sealed(shop, lines, stack=target, RestoreSecrets=True)


@pytest.mark.slow_cases
@pytest.mark.parametrize("end", ["success", "failure", "rollback", "replacement"])
def test_opened_value_is_in_no_response_and_leaves_the_revision_with_its_step(shop, end):
    def has_value(*objects):
        return b"sesame" in msgpack.encode(objects)

    shop.deploy(app("v1"))
    spec = app("v2", db=BROKEN if end == "failure" else "db2")
    spec = replace(spec, Secrets=[SecretSpec(Name="shop_key")])
    sealed = [to_file(seal(shop, TOKEN="sesame"))]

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
