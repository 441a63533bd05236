"""The count of an autoscaled service in updates and rollbacks."""

import pytest
from msgspec.structs import replace

from manager.services.revisions import roll_back_to_revision
from manager.services.update import roll_back_service
from manager.state.queries.revisions import revisions_of
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import InvalidSpec, StaleVersion
from skep.api.types.services import UpdateConfig
from tests.stateful.specs import with_container
from tests.unit.manager.autoscale.simulation import QUERY, stack_spec
from tests.unit.manager.orchestrator.core.world import replicas

POLICY = {**QUERY, "min": 2, "max": 8}


@pytest.fixture(autouse=True)
def _deployed(sim):
    sim.cluster.leader.metrics.values["backlog"] = 0
    sim.deploy(stack_spec(POLICY))
    sim.run(2)


def grow(sim, count):
    sim.cluster.leader.metrics.values["backlog"] = 10 * count
    sim.run(10, until=lambda: sim.replicas == count)
    assert sim.replicas == count


def test_new_service_starts_within_its_bounds(sim):
    assert sim.history == [2]


def test_deploying_an_unchanged_file_keeps_the_count(sim):
    grow(sim, 6)

    assert (sim.deploy(stack_spec(POLICY)), sim.replicas) == ([], 6)


def test_count_in_a_stack_file_is_ignored_with_a_warning(sim):
    grow(sim, 6)

    warnings = sim.deploy(stack_spec(POLICY, replicas=3))

    assert warnings == ["service web is autoscaled, and has 6 replicas instead of 3"]
    assert sim.replicas == 6


def test_new_bounds_apply_at_once(sim):
    grow(sim, 6)

    sim.deploy(stack_spec({**POLICY, "max": 4}))

    assert sim.replicas == 4


def test_deploy_that_turns_autoscaling_on_keeps_the_count(sim):
    sim.deploy(stack_spec({}, replicas=5))

    sim.deploy(stack_spec(POLICY))

    assert sim.replicas == 5


def test_update_from_before_a_decision_succeeds_and_keeps_the_new_count(sim):
    read = sim.service
    grow(sim, 6)

    warnings = sim.deploy(with_container(read.spec, Image="new"), read.meta.version_index)

    assert (warnings, sim.replicas) == ([], 6)


def test_update_from_before_another_users_update_is_out_of_sequence(sim):
    read = sim.service
    sim.deploy(with_container(read.spec, Image="theirs"))

    with pytest.raises(StaleVersion):
        sim.deploy(with_container(read.spec, Image="mine"), read.meta.version_index)


def test_decision_is_no_revision_and_does_not_restart_an_update(sim):
    sim.deploy(stack_spec(POLICY, image="new", update=UpdateConfig(Parallelism=1, Delay=10**11)))
    sim.run(1)
    before, revisions = sim.service, revisions_of(sim.cluster.view, sim.service.id)

    grow(sim, 6)

    after = sim.service
    assert (after.previous_spec, after.update_status) == (
        before.previous_spec,
        before.update_status,
    )
    assert (after.spec_version, after.update_status.State) == (before.spec_version, "updating")
    assert revisions_of(sim.cluster.view, after.id) == revisions


@pytest.mark.parametrize("way", ["previous", "revision", "failure"])
def test_rollback_keeps_the_count(sim, way):
    update = UpdateConfig(Parallelism=1, FailureAction="rollback", Delay=10**11, Monitor=10**11)
    sim.deploy(stack_spec(POLICY, image="new", update=update))
    read = sim.service
    grow(sim, 6)
    sim.cluster.leader.metrics.is_down = True

    if way == "previous":
        sim.cluster.call(roll_back_service(sim.cluster.env, "web", read.meta.version_index))
    elif way == "revision":
        sim.cluster.call(roll_back_to_revision(sim.cluster.env, "web", 1, SYSTEM))
    else:
        sim.run(2)
        for agent in sim.cluster.agents.values():
            agent.kill_all()
    sim.run(1)

    assert (sim.service.spec.TaskTemplate.ContainerSpec.Image, sim.replicas) == ("a", 6)
    assert len(sim.service.scaling_decisions) == 1


def test_scale_sets_the_count_for_one_window_and_is_not_the_previous_spec(sim):
    (warning,) = sim.deploy(replace(sim.service.spec, Mode=replicas(7)))

    assert "its count will follow the load again" in warning
    assert sim.service.previous_spec is None
    assert 300 <= sim.run(400, until=lambda: sim.replicas != 7) <= 305


def test_scale_beyond_the_bounds_is_refused(sim):
    with pytest.raises(InvalidSpec, match="autoscaled from 2 to 8 replicas, and cannot have 0"):
        sim.deploy(replace(sim.service.spec, Mode=replicas(0)))


def test_paused_service_keeps_any_count_also_in_a_deploy(sim):
    paused = stack_spec({**POLICY, "paused": "true"})
    sim.deploy(paused)

    assert sim.deploy(replace(sim.service.spec, Mode=replicas(0))) == []
    sim.deploy(paused)
    sim.run(30)

    assert (sim.replicas, sim.status.Message) == (0, "paused by the label skep.autoscale.paused")
    sim.deploy(stack_spec(POLICY))
    assert sim.replicas == 2
