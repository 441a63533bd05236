"""A revoked version leaves the state, its value is refused, and no service loses its secret."""

from contextlib import closing

import msgspec
import pytest
from msgspec.structs import replace

from manager.secrets.core.revocations import compute_digests
from manager.secrets.kinds import SECRET
from manager.secrets.operations import remove_object
from manager.secrets.queries import list_history
from manager.secrets.revoke import revoke_version
from manager.secrets.rotate import prepare_variable_rotation
from manager.services.revisions import roll_back_to_revision
from manager.state.core.tables import TABLES
from skep.api.access.principal import SYSTEM
from skep.api.errors import Conflict, InvalidArgument, NotFound
from skep.api.types.deploys.contents import ContentVersion
from skep.api.types.deploys.stacks import DeployState as S
from tests.stateful.invariants import live_tasks
from tests.unit.manager.access.admission.harness import IN_SHOP, Teams, container, refused
from tests.unit.manager.stacks.harness import CANARY, service, stack

LEAKED = {"Data": b"leaked"}
PLAIN = container(Env=["URL=pg://shop:leaked@db"])


@pytest.fixture
def teams():
    with closing(Teams()) as cluster:
        yield cluster


def release(image, key, **options):
    return stack(service("web", image, secrets=("shop_key",), **options), key=key)


def revoke(teams, number=1, user="alice"):
    return teams.call(revoke_version(teams.env_of(user), "shop_key", number))


def leak(teams):
    teams.add_secret("alice", "shop_key", LEAKED)
    teams.rotate("alice", "shop_key", b"fresh")


def running(teams):
    containers = [task.spec.ContainerSpec for task in live_tasks(teams.view, teams.get("web"))]
    return {
        (c.Image, teams.view.secrets.require(c.Secrets[0].SecretID).spec.Data) for c in containers
    }


@pytest.mark.parametrize("is_stack", [False, True])
def test_version_is_erased_and_a_rollback_gets_the_present_one(teams, is_stack):
    teams.deploy(release("v1", b"leaked"))
    teams.deploy(release("v2", b"fresh"))
    teams.wait(60)
    tasks = live_tasks(teams.view, teams.get("web"))

    revoke(teams)
    teams.wait(60)

    assert b"leaked" not in msgspec.msgpack.encode([[*teams.view.rows(t)] for t in TABLES.values()])
    assert live_tasks(teams.view, teams.get("web")) == tasks
    assert [e.IsRevoked for e in list_history(teams.env, SECRET, "shop_key")] == [False, True]
    if is_stack:
        teams.roll_back(RestoreSecrets=True)
    else:
        teams.call(roll_back_to_revision(teams.env, "shop_web", 1, SYSTEM, restores_secrets=True))
    teams.wait(60)
    assert running(teams) == {("v1", b"fresh")}
    assert "was revoked" in teams.plan(release("v3", b"leaked"), RestoreSecrets=True).Errors[0]
    assert teams.plan(release("v3", b"leaked")).Hazards[0].Remedy.endswith("value is revoked")
    assert (teams.deploy(release("v3", b"leaked")), running(teams)) == (
        S.DEPLOYED,
        {("v3", b"fresh")},
    )


def test_version_that_serves_is_not_revoked(teams):
    teams.deploy(release("v1", b"leaked", labels=CANARY))
    with pytest.raises(Conflict, match="first replace it with `skep secret rotate shop_key`"):
        revoke(teams)
    teams.deploy(release("v2", b"fresh", labels=CANARY))

    with pytest.raises(Conflict, match="used by a deploy in progress, service 'shop_web'"):
        revoke(teams)

    assert (teams.roll_back(), running(teams)) == (S.ROLLED_BACK, {("v1", b"leaked")})


def test_only_copies_in_the_same_scope_prevent_a_revocation(teams):
    leak(teams)
    for user, prefix in (("alice", "cart"), ("bob", "blog")):
        teams.add_secret(user, f"{prefix}_copy", LEAKED)
        teams.create(user, f"{prefix}_web", PLAIN)

    with pytest.raises(Conflict, match="by a variable of service 'cart_web', secret cart_copy:"):
        revoke(teams)


@pytest.mark.parametrize("user", ["alice", "root"])
def test_value_is_refused_in_any_form_even_after_the_secret_is_removed(teams, user):
    leak(teams)
    teams.create(user, "shop_web", IN_SHOP)
    teams.add_secret(user, "shop_other", IN_SHOP)
    revoke(teams)
    teams.call(remove_object(teams.env, SECRET, "shop_key"))

    for attempt in (
        lambda: teams.add_secret(user, "shop_new", IN_SHOP, LEAKED),
        lambda: teams.rotate(user, "shop_other", b"leaked\n"),
        lambda: teams.rotate(user, "shop_other", b"A=1\nTOKEN='leaked'"),
        lambda: teams.rotate(user, "shop_other", b"pg://shop:leaked@db"),
        lambda: teams.create(user, "shop_new", IN_SHOP, PLAIN),
        lambda: teams.change(user, "shop_web", PLAIN),
    ):
        with pytest.raises(Conflict, match="revoked with version 1 of secret shop_key"):
            attempt()
    assert "was revoked" in teams.plan(release("v1", b"leaked")).Errors[0]


def test_another_scope_neither_revokes_nor_learns_of_a_value(teams):
    leak(teams)
    with refused("bob lacks the right 'delete secret'"):
        revoke(teams, user="bob")
    revoke(teams)

    teams.add_secret("bob", "blog_key", LEAKED)
    teams.create("bob", "blog_web", PLAIN)
    with refused("bob"):
        teams.add_secret("bob", "shop_guess", IN_SHOP, LEAKED)
    with refused("bob"):
        teams.create("bob", "shop_guess", IN_SHOP, PLAIN)


def test_revocation_can_be_repeated_but_needs_a_known_version(teams):
    leak(teams)

    assert [len(revoke(teams).Erased) for _ in range(2)] == [1, 0]
    with pytest.raises(NotFound, match="no version 7"):
        revoke(teams, 7)


def set_variable(teams, name, value):
    env = teams.env_of("alice")
    rotation = prepare_variable_rotation(
        "shop_key", name, ContentVersion(Data=value), "", env.rights
    )
    teams.call(env.store.update(rotation))


def test_all_files_with_a_leaked_variable_are_erased_and_its_neighbours_stay_usable(teams):
    teams.add_secret("alice", "shop_key", {"Data": b"PAT=leaked\nTOKEN=same\nMODE=a"})
    set_variable(teams, "MODE", b"b")
    set_variable(teams, "PAT", b"fresh\n")

    response = revoke(teams, 2)

    assert teams.secrets == {b"PAT=fresh\nTOKEN=same\nMODE=b": True}
    assert response.Variables == ["PAT"]
    assert "has the same value: TOKEN." in response.Warnings[0]
    set_variable(teams, "MODE", b"a")
    with pytest.raises(Conflict, match="the value of PAT was revoked"):
        set_variable(teams, "PAT", b"leaked")


def test_line_that_release_0_5_has_revoked_stays_refused(teams):
    leak(teams)
    revoke(teams)
    [stored] = teams.view.revocations
    stored = replace(stored, digests=compute_digests(stored.id, [b"DOOR=sesame"]))
    teams.call(teams.env.store.update(lambda tx: tx.revocations.update(stored)))

    with pytest.raises(Conflict, match="the value of DOOR was revoked"):
        teams.rotate("alice", "shop_key", b"A=1\nDOOR='sesame'")


@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [("TYPO", b"x", "no such variable"), ("PAT", b"\n", "is empty"), ("PAT", b"\0", "NUL")],
)
def test_bad_change_of_a_variable_is_refused(teams, name, value, reason):
    teams.add_secret("alice", "shop_key", {"Data": b"PAT=old"})

    with pytest.raises(InvalidArgument, match=reason):
        set_variable(teams, name, value)
