"""The specs that the managers accept for PostgreSQL's members."""

import pytest
from msgspec.structs import replace

from manager.services.core.labels import check_service_labels
from skep.api.cluster_errors import InvalidSpec
from tests.stateful.specs import with_container
from tests.unit.manager.data.groups import group
from tests.unit.manager.orchestrator.core.world import replicas

MEMBERS = with_container(group(), Command=["skep-member"])


@pytest.mark.parametrize("count", [1, 2, 4])
def test_members_refuse_another_count(count):
    with pytest.raises(InvalidSpec, match="needs 3 replicas"):
        check_service_labels(replace(MEMBERS, Mode=replicas(count)), [MEMBERS])


@pytest.mark.parametrize(("spec", "count"), [(MEMBERS, 0), (MEMBERS, 3), (group(), 2)])
def test_members_may_stop_and_other_groups_may_shrink(spec, count):
    assert check_service_labels(replace(spec, Mode=replicas(count)), [spec]) == []


def test_members_refuse_autoscaling():
    labels = MEMBERS.Labels | {"skep.autoscale.max": "3", "skep.autoscale.cpu": "0.5"}
    with pytest.raises(InvalidSpec, match="needs 3 replicas"):
        check_service_labels(replace(MEMBERS, Labels=labels), [MEMBERS])
