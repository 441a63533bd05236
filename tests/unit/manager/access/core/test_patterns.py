"""A scope that owns stacks by pattern: overlaps, takeovers, rights, history and older releases."""

from functools import partial

import pytest

from manager.access.audit import restrict_query
from manager.access.core.identities import store_policy
from manager.access.core.patterns import admit_patterns, iter_older_node_warnings
from manager.access.core.validate import validate_policy
from manager.access.core.view import ScopedView
from manager.access.feed import encode_excluded_scopes
from manager.state.objects.node import NodeVolume
from manager.state.queries.data_owners import find_scope_at, get_scope_id, map_inherited_indexes
from manager.state.queries.scopes import get_access_policy
from manager.upgrades.core.features import FeatureUnavailable
from skep.api.audit.core.query import AuditQuery
from skep.api.errors import Conflict, InvalidArgument
from skep.api.ids import new_object_id
from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant, get_scope_name
from skep.api.types.auth.audit import AuditRecord
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from tests.fakes.access import build_rights
from tests.fakes.small_cluster import small_cluster
from tests.unit.manager.access.admission.harness import labels, mount, refused, secret
from tests.unit.manager.stacks.built import set_node


def build_policy(**stacks):
    return AccessPolicy(
        Scopes=[AccessScope(Name=name, Stacks=text.split()) for name, text in stacks.items()],
        Grants=[Grant(User=name, Role="admin", Scope=name) for name in stacks],
    )


def apply(teams, **stacks):
    def change(tx):
        admit_patterns(tx, build_policy(**stacks))
        store_policy(tx, build_policy(**stacks), new_object_id)

    teams.wait(1)
    teams.call(teams.env.store.update(change))
    teams.policy = get_access_policy(teams.view)
    teams.wait(1)


@pytest.mark.parametrize(
    ("other", "error"),
    [
        ("shop-pr-*", "appears twice"),
        ("shop-*", "also matches shop-pr-"),
        ("shop-pr-a-*", "also matches shop-pr-a-"),
        ("Shop-PR-1", "also matches Shop-PR-1"),
        *((text, "invalid stack pattern") for text in ("*", "x*", "X-*", "x-*-*", "x" * 60 + "-*")),
    ],
)
def test_overlap_or_malformed_pattern_is_refused(other, error):
    with pytest.raises(InvalidArgument, match=error):
        validate_policy(build_policy(previews="shop-pr-*", other=other))


def test_entries_of_one_scope_may_overlap():
    validate_policy(build_policy(previews="shop-pr-* shop-pr-1", other="shop shop-pr"))


def test_pattern_takes_an_existing_stack_only_by_name(teams):
    teams.create("root", "pr-1_web", labels({NAMESPACE_LABEL: "pr-1"}))
    with pytest.raises(Conflict, match="existing stacks or their data: pr-1"):
        apply(teams, previews="pr-*")

    apply(teams, previews="pr-* pr-1")
    apply(teams, previews="pr-*")

    with pytest.raises(Conflict, match="the scope renamed existing stacks"):
        apply(teams, renamed="pr-*")


def test_pattern_does_not_take_the_volume_of_a_removed_stack(teams):
    volume = NodeVolume(id="v", node_id="w1", name="pr-1_rows", owner="pr-1")
    teams.call(teams.env.store.update(lambda tx: tx.node_volumes.create(volume)))

    with pytest.raises(Conflict, match="pr-1"):
        apply(teams, previews="pr-*")


def test_previews_and_production_are_isolated(teams):
    apply(teams, production="shop", previews="shop-pr-*")
    teams.add_secret("production", "shop_key")
    teams.create("production", "shop_web")

    owners = [teams.create("previews", name).owner for name in ("shop-pr-1_web", "tool")]

    assert owners == ["shop-pr-1", "shop-pr-default"]
    stacks = build_rights(teams.policy, "previews").get_stacks("list", "service")
    assert sorted(s.owner for s in ScopedView(teams.view.state, stacks).services) == owners
    for user, name, change, error in (
        ("previews", "shop-pr-1_a", secret("shop_key"), "use secret"),
        ("previews", "shop-pr-1_a", mount("volume", "shop_rows"), "reserved"),
        ("previews", "a", labels({NAMESPACE_LABEL: "shop-pr-*"}), "is a pattern"),
        ("production", "shop-pr-2_a", {}, "create service"),
        ("production", "shop_a", mount("volume", "shop-pr-{{.Task.Slot}}_rows"), "another scope"),
    ):
        with refused(error):
            teams.create(user, name, change)


def test_past_of_a_stack_stays_with_the_scope_of_its_time(teams):
    times_ns = []
    for stacks in ({"a": "pr-1"}, {"a": "pr-*"}, {"a": "pr-1", "b": "pr-x-*"}, {"c": "pr-*"}):
        apply(teams, **stacks)
        times_ns.append(teams.env.store.now_ns())

    pasts = {
        stack: "".join(get_scope_name(find_scope_at(teams.view, stack, t)) for t in times_ns)
        for stack in ("pr-1", "pr-2", "pr-x-1")
    }

    assert pasts == {"pr-1": "aaac", "pr-2": "-a-c", "pr-x-1": "-abc"}


def test_pattern_gets_no_earlier_events_or_audit_records(teams):
    apply(teams, previews="pr-* pr-1")
    query = restrict_query(AuditQuery(limit=9), build_rights(teams.policy, "previews"))
    own_id, indexes = get_scope_id(teams.view, "pr-2"), map_inherited_indexes(teams.view)
    record = partial(AuditRecord, ID="1", Time="1", Operation="StackDeploy", Result="ok")
    cases = [("pr-2", own_id), ("pr-2", ""), ("shop", own_id)]

    shown = [c for c in cases if query.matches(record(Stack=c[0], ScopeID=c[1]))]

    assert shown == [("pr-2", own_id)]
    assert indexes["pr-1"] < 0 < indexes["pr-2"]


def test_older_node_runs_nothing_of_a_scope_with_patterns(teams):
    for name in teams.agents:
        set_node(teams, name, version=4 if name == "w2" else 3)
    apply(teams, production="shop", previews="pr-*")

    for mode in ({"Replicated": {"Replicas": 3}}, {"Global": {}}):
        teams.create("previews", f"pr-1_{min(mode)}", {"Mode": mode})
    teams.wait(5)

    assert [task.node_id for task in teams.view.tasks] == ["w2"] * 4
    assert encode_excluded_scopes(teams.policy, teams.view.nodes.get("w1")) == b'["previews"]'
    assert "cannot start anything on" in next(iter_older_node_warnings(teams.view, teams.policy))


async def test_pattern_waits_for_the_upgrade_of_all_managers(monkeypatch):
    monkeypatch.setattr("tests.fakes.small_cluster.SCHEMA", 4)
    async with small_cluster() as cluster:
        with pytest.raises(FeatureUnavailable):
            await cluster.store.update(lambda tx: admit_patterns(tx, build_policy(a="pr-*")))
