"""The report of the services that a policy leaves outside their limits."""

from manager.access.admission.core.violations import check_scopes, list_violations
from skep.api.types.auth.access import Quota
from tests.unit.manager.access.admission.harness import host, port


def test_narrower_policy_is_reported(teams):
    teams.create("alice", "shop_web", {"Mode": {"Global": {}}}, port(8000), host("a.shop.test"))
    assert list_violations(teams.view, teams.policy) == []
    teams.apply(Quota=Quota(Tasks=0), Nodes=["node.labels.gpu == yes"], Ports=[], Hosts=[])
    assert list_violations(teams.view, teams.policy) == [
        "the scope shop uses 1 tasks, but its quota allows 0",
        "service shop_web has no node for new tasks: the keys 'nodes' and 'managers' of the scope "
        "shop allow none that meets its constraints",
        "service shop_web has a published port (the scope's ports do not include 8000)",
        "service shop_web serves a.shop.test, which the hosts of the scope shop do not allow",
    ]
    findings = check_scopes(teams.view, teams.policy)
    assert [(f.Name, f.Reason) for f in findings] == [
        ("shop", "over-quota"),
        ("shop_web", "no-node"),
    ]
