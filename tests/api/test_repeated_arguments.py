"""The middleware that routes a request takes the first of a repeated argument, as routes do."""

import pytest

from agent.proxy.task_proxy import TaskProxy
from manager.tunnel.forwarder import TunnelForwarder
from skep.api.access.control import ALLOW_ALL
from skep.api.access.principal import SYSTEM
from skep.api.errors import NotFound
from skep.api.http.principals import PRINCIPAL_KEY
from tests.fakes.small_cluster import small_cluster


def build_scope(query):
    return {
        "type": "http", "method": "POST", "path": "/skep/build", "query_string": query,
        "headers": [], "state": {PRINCIPAL_KEY: SYSTEM},
    }  # fmt: skip


async def test_daemon_builds_on_the_first_node_that_a_request_names():
    served = []

    async def app(scope, _receive, _send):
        served.append(scope["query_string"])

    await TaskProxy(app, None, None, lambda: "here")(build_scope(b"node=here&node=far"), None, None)

    assert served == [b"node=here&node=far"]


async def test_manager_builds_on_the_first_node_that_a_request_names():
    async with small_cluster(workers=1) as cluster:
        forwarder = TunnelForwarder(None, None, cluster.store.view, ALLOW_ALL)
        scope = build_scope(b"node=gone&node=w1")

        with pytest.raises(NotFound, match="no node with the id 'gone'"):
            await forwarder(scope, None, None)
