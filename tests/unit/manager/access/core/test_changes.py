"""The lines that `skep access apply` prints."""

from manager.access.core.changes import list_changes
from skep.api.types.auth.access import AccessPolicy, AccessScope
from tests.fakes.access_source import build_policy


def test_changed_scope_names_its_changed_keys_as_the_file_spells_them():
    old = AccessPolicy(Scopes=[AccessScope(Name="shop", Ports=["80"])])
    new = AccessPolicy(Scopes=[AccessScope(Name="shop", HostPaths=["/srv"], Managers=True)])

    assert list_changes(old, new) == ["~ scope shop: managers, ports, host-paths"]


def test_grant_that_loses_its_entitlements_says_so():
    old, new = build_policy("ann deployer shop devices"), build_policy("ann deployer shop")

    assert list_changes(old, new) == [
        "~ grant of deployer in shop to user ann, without entitlements"
    ]
