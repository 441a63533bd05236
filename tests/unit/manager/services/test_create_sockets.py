"""A service whose limited socket would have no rights is refused."""

from __future__ import annotations

import pytest

from manager.services.create import create_service
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.privileges import SOCKET_ROLE, SOCKET_SCOPE
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec
from tests.fakes.small_cluster import small_cluster


@pytest.mark.parametrize(
    ("labels", "message"),
    [
        (
            {SOCKET_ROLE.name: "veiwer", SOCKET_SCOPE.name: "*"},
            "there is no role veiwer: the built-in ones are viewer",
        ),
        (
            {SOCKET_ROLE.name: "viewer", SOCKET_SCOPE.name: "shop"},
            "no access policy has the scope shop",
        ),
        ({SOCKET_ROLE.name: "viewer"}, "the service is in no stack"),
    ],
)
async def test_socket_needs_an_existing_role_and_scope(
    labels: dict[str, str], message: str
) -> None:
    template = TaskSpec(ContainerSpec=ContainerSpec(Image="busybox"))
    async with small_cluster() as cluster:
        with pytest.raises(InvalidSpec, match=message):
            await create_service(cluster.env, ServiceSpec(Labels=labels, TaskTemplate=template))
