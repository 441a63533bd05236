"""The rights that a role's rules include."""

import pytest

from skep.api.access.roles import expand_role
from skep.api.types.auth.access import AccessRole, RoleRule


@pytest.mark.parametrize(
    ("verb", "kind", "verbs"),
    [
        ("update", "service", {"update", "control"}),
        ("exec", "container", {"exec", "export"}),
        ("exec", "image", {"exec"}),
    ],
)
def test_right_includes_its_weaker_forms(verb, kind, verbs):
    role = AccessRole(Name="own", Rules=[RoleRule(Verbs=[verb], Kinds=[kind])])

    assert expand_role(role) == {(included, kind) for included in verbs}
