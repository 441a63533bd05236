"""A database with failover under an access policy."""

from tests.sim.cluster.scenarios import SINGLE, build_request
from tests.unit.manager.inventory.world import get_nodes


def start_database(teams, variables):
    spec = build_request(variables)["Spec"]
    teams.start_as("alice", spec.Services[0], Networks=spec.Networks, Secrets=spec.Secrets)
    teams.wait(60)


def test_deployer_without_entitlements_turns_failover_on_within_the_scopes_nodes(teams):
    start_database(teams, SINGLE)
    before = get_nodes(teams, "shop_db")

    start_database(teams, {})

    after = get_nodes(teams, "shop_db")
    assert (after[1], sorted(after.values())) == (before[1], ["w1", "w2", "w3"])
