"""The validation of an access policy."""

import pytest

from manager.access.core.validate import validate_policy
from skep.api.errors import InvalidArgument
from skep.api.types.auth.access import AccessPolicy, AccessRole, AccessScope, Grant, RoleRule
from tests.fakes.access_source import build_policy


def with_scopes(*scopes):
    return AccessPolicy(Scopes=list(scopes))


def with_role(name, verb, kind):
    return AccessPolicy(Roles=[AccessRole(Name=name, Rules=[RoleRule(Verbs=[verb], Kinds=[kind])])])


@pytest.mark.parametrize(
    ("policy", "message"),
    [
        (with_scopes(AccessScope(Name="*")), "invalid scope name"),
        (with_scopes(AccessScope(Name="a", Stacks=["*-review"])), "invalid stack pattern"),
        (
            with_scopes(AccessScope(Name="a"), AccessScope(Name="b", Stacks=["A"])),
            "stack A appears",
        ),
        (with_scopes(AccessScope(Name="a", Secrets=["db*"])), "scope a: 'db.' is not the exact"),
        (with_role("viewer", "list", "service"), "is built in"),
        (with_role("r", "get", "service"), "role r: unknown verb 'get': expected one of list"),
        (with_role("r", "list", "pod"), "role r: unknown kind 'pod'"),
        (with_role("r", "exec", "service"), "role r: exec applies to none .* only to container"),
        (build_policy("Ann viewer shop"), "invalid user name 'Ann'"),
        (build_policy("@dev,ops viewer shop"), "invalid group name 'dev,ops'"),
        (build_policy("ann owner shop"), "grant to 'ann': unknown role 'owner'"),
        (build_policy("ann viewer web"), "has no scope 'web'"),
        (build_policy("corp:ann viewer shop"), "unknown prefix 'corp:'"),
        (build_policy("unix:* viewer shop"), "not a pattern"),
        (build_policy("ann\x1b viewer shop"), "printable"),
        (AccessPolicy(Grants=[Grant(Role="viewer", Scope="*")]), "either a user or a group"),
        (build_policy(*(f"user{n} viewer shop" for n in range(25_000))), "larger than 1 MiB"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_invalid_policy_is_refused_with_the_faulty_entry(policy, message):
    with pytest.raises(InvalidArgument, match=message):
        validate_policy(policy)
