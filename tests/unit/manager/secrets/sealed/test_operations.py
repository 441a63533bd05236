"""Where a sealed line opens, and the life of the keys."""

from __future__ import annotations

from contextlib import closing

import msgspec
import pytest

from manager.data.cluster.core.changes import compute_state_digest
from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object, update_secret_or_config
from manager.secrets.rotate import prepare_variable_rotation, rotate_secret_or_config
from manager.secrets.sealed.operations import list_keys, retire_key, rotate_key
from skep.api.access.principal import SYSTEM
from skep.api.derived_names import derive_name
from skep.api.errors import Conflict, InvalidArgument, NotFound, PermissionDenied
from skep.api.sealed_values import parse_sealed_value
from skep.api.types.deploys.contents import ContentVersion
from skep.api.types.secrets import SecretSpec
from tests.unit.manager.secrets.sealed.harness import (
    deploy_sealed,
    env_of,
    get_key_data,
    get_key_variables,
    reseal,
    seal,
    set_scopes,
)
from tests.unit.manager.stacks.harness import Shop


@pytest.fixture
def shop():
    with closing(Shop()) as cluster:
        yield cluster


def refused(reason):
    return pytest.raises(InvalidArgument, match=reason)


def edit(lines, **fields):
    return {name: str(parse_sealed_value(v)._replace(**fields)) for name, v in lines.items()}


def test_whole_file_arrives_byte_for_byte(shop):
    deploy_sealed(shop, seal(shop, bytes(range(256))))

    assert get_key_data(shop) == bytes(range(256))


def test_variables_arrive_unchanged(shop):
    variables = {"A": ' it\'s "$x" ${y} $$ \\n \\ #ä\r\n', "EMPTY": "", "export": "{", "b.c": "="}

    deploy_sealed(shop, seal(shop, **variables))

    assert get_key_variables(shop) == variables


def test_lines_show_neither_equal_values_nor_a_passwords_length(shop):
    lines = [seal(shop, data)[""] for data in (b"a", b"a", b"a" * 63)]

    assert (len({*lines}), len({*map(len, lines)})) == (3, 1)


@pytest.mark.parametrize(
    ("place", "reason"),
    [
        ({"stack": "shop2"}, "for the stack shop, not for shop2"),
        ({"stack": "blog", "name": "shop_key"}, "for the stack shop, not for blog"),
        ({"key": "other"}, "another secret"),
        ({"name": "shop_other"}, "another secret"),
        ({"name": "key"}, "another secret"),
    ],
)
def test_line_opens_in_no_other_stack_or_secret(shop, place, reason):
    with refused(f"key.sealed:1: .*{reason}"):
        deploy_sealed(shop, seal(shop), **place)

    assert shop.secrets == {}


@pytest.mark.parametrize("variable", ["B", "a", ""])
def test_line_opens_as_no_other_variable(shop, variable):
    with refused("another secret or variable"):
        deploy_sealed(shop, {variable: seal(shop, A="value")["A"]})


def test_line_opens_in_no_other_cluster(shop):
    lines = seal(shop)

    with closing(Shop()) as other, refused("lacks the key"):
        deploy_sealed(other, lines)


def test_edited_line_neither_opens_nor_reseals(shop):
    set_scopes(shop, production="shop", previews="shop-pr-*")
    own = parse_sealed_value(seal(shop, stack="shop-pr-*", user="previews")[""])
    moved = edit(seal(shop), stack=own.stack, scope_id=own.scope_id)

    for lines in (moved, *({"": str(own)[:-cut]} for cut in (1, 2, 3, 4))):
        for operation in (deploy_sealed, reseal):
            with refused("has been edited"):
                operation(shop, lines, stack="shop-pr-1", user="previews")


def test_patterns_line_opens_in_its_stacks_even_under_a_shortened_name(shop):
    set_scopes(shop, previews="shop-pr-* shop-prod")
    key, long_stack = "k" * 30, "shop-pr-" + "x" * 32
    lines = seal(shop, stack="shop-pr-*", key=key, user="previews")

    deploy_sealed(shop, lines, stack="shop-pr-1", key=key, user="previews")
    shortened = derive_name(f"{long_stack}_{key}", f"{long_stack}_{key}")
    deploy_sealed(shop, lines, stack=long_stack, key=key, name=shortened, user="previews")

    assert [secret.spec.Data for secret in shop.view.secrets] == [b"value"] * 2
    with refused("not for shop-prod"):
        deploy_sealed(shop, lines, stack="shop-prod", key=key, user="previews")


def test_resealing_does_not_widen_a_line_to_a_pattern(shop):
    with refused("for the stack shop-pr-1"):
        reseal(shop, seal(shop, stack="shop-pr-1"), stack="shop-pr-*", HandOver=True)


@pytest.mark.parametrize("stack", ["shop", "shop-*", "blog"])
def test_deployer_seals_only_for_its_scope(shop, stack):
    set_scopes(shop, production="shop", previews="shop-pr-*")

    with pytest.raises(PermissionDenied):
        seal(shop, stack=stack, user="previews")


def test_pattern_across_scopes_is_refused(shop):
    lines = seal(shop, stack="shop-*")
    set_scopes(shop, previews="shop-pr-*")

    with refused("another scope"):
        deploy_sealed(shop, lines, stack="shop-pr-1")
    with refused("not all in one scope"):
        seal(shop, stack="shop-*")


@pytest.mark.parametrize("target", ["shop-pr-*", "shop-pr-1"])
def test_pattern_of_a_first_policy_needs_a_hand_over(shop, target):
    lines = seal(shop, stack=target)
    set_scopes(shop, team="shop-pr-*")

    with refused("another scope"):
        deploy_sealed(shop, lines, stack="shop-pr-1", user="team")
    deploy_sealed(
        shop, reseal(shop, lines, stack=target, HandOver=True), stack="shop-pr-1", user="team"
    )


@pytest.mark.parametrize(
    ("entry", "stack", "is_before_policy"),
    [("shop", "shop", False), ("shop", "shop", True), ("shop-pr-*", "shop-pr-1", False)],
)
@pytest.mark.parametrize("successor", ["team", "other"])
def test_later_scope_needs_a_hand_over(shop, entry, stack, is_before_policy, successor):
    early = seal(shop, stack=entry)
    set_scopes(shop, team=entry)
    lines = early if is_before_policy else seal(shop, stack=entry, user="team")
    deploy_sealed(shop, lines, stack=stack, user="team")
    shop.wait(60)
    if successor == "team":
        set_scopes(shop)
    set_scopes(shop, **{successor: entry})

    for user in ("", successor):
        for operation in (deploy_sealed, reseal):
            with refused("another scope"):
                operation(shop, lines, stack=stack, user=user)
    with pytest.raises(PermissionDenied):
        reseal(shop, lines, stack=entry, user=successor, HandOver=True)
    lines = reseal(shop, lines, stack=entry, HandOver=True)
    assert deploy_sealed(shop, lines, stack=stack, user=successor).IsUnchanged


def test_line_from_between_two_policies_opens_only_without_a_scope(shop):
    set_scopes(shop, team="shop")
    set_scopes(shop)
    deploy_sealed(shop, lines := seal(shop))
    set_scopes(shop, team="shop")

    with refused("another scope"):
        deploy_sealed(shop, lines)


def test_routes_of_secrets_refuse_a_sealed_line(shop):
    deploy_sealed(shop, lines := seal(shop, A="value"))
    data, env = lines["A"].encode(), shop.env
    version = shop.view.secrets.find(name="shop_key").meta.version_index
    update = SecretSpec(Name="shop_key", Data=data, Labels={"skep.rotate": "auto"})

    for request in (
        create_object(env, SECRET, SecretSpec(Name="copy", Data=data)),
        update_secret_or_config(env, SECRET, "shop_key", version, update, SYSTEM),
        rotate_secret_or_config(env, SECRET, "shop_key", b"A=" + data, SYSTEM),
        env.store.update(
            prepare_variable_rotation("shop_key", "A", ContentVersion(Data=data), "", env.rights)
        ),
    ):
        with refused("the content is sealed"):
            shop.call(request)
    with refused("sealed already"):
        seal(shop, data)


@pytest.mark.parametrize(
    "options",
    [
        {"data": b""},
        {"data": b"x" * (500 << 10)},
        {"A": "hunter2\0"},
        {"A=hunter2": "x"},
        {"A": "x", "": "y"},
        {"stack": "*"},
        {"stack": "a:b"},
        {"name": "a b"},
    ],
)
def test_invalid_request_creates_no_key_and_quotes_no_value(shop, options):
    with pytest.raises(InvalidArgument) as error:
        seal(shop, **options)

    assert ("hunter2" in error.value.message, list_keys(shop.env)) == (False, [])


def test_old_key_opens_until_it_is_retired(shop):
    lines = seal(shop)
    shop.wait(1)
    new, old = shop.call(rotate_key(shop.env))
    deploy_sealed(shop, lines)
    resealed = reseal(shop, lines)

    shop.call(retire_key(shop.env, old.ID))

    assert parse_sealed_value(resealed[""]).key_id == new.ID
    assert (deploy_sealed(shop, resealed).IsUnchanged, reseal(shop, resealed)) == (True, resealed)
    assert shop.view.sealing_keys.require(old.ID).key == b""
    for operation in (deploy_sealed, reseal):
        with refused("is retired"):
            operation(shop, lines)


def test_active_or_unknown_key_cannot_be_retired(shop):
    [key] = shop.call(rotate_key(shop.env))

    for key_id, error in ((key.ID, Conflict), (key.ID[:6], NotFound)):
        with pytest.raises(error):
            shop.call(retire_key(shop.env, key_id))


def test_deployer_creates_only_the_first_key(shop):
    set_scopes(shop, team="shop")
    seal(shop, user="team")

    with pytest.raises(PermissionDenied):
        shop.call(rotate_key(env_of(shop, "team")))


def test_each_change_of_the_keys_calls_for_a_backup(shop):
    digests = {compute_state_digest(shop.view)}
    [key] = shop.call(rotate_key(shop.env))
    for change in (rotate_key(shop.env), retire_key(shop.env, key.ID)):
        digests.add(compute_state_digest(shop.view))
        shop.call(change)

    assert len(digests | {compute_state_digest(shop.view)}) == 4


def test_deploy_names_a_changed_variable_and_no_value(shop):
    deploy_sealed(shop, seal(shop, DOOR="hunter1"))

    response = msgspec.json.encode(deploy_sealed(shop, seal(shop, DOOR="hunter2")))

    assert (b"DOOR" in response, b"hunter" in response) == (True, False)
