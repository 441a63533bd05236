"""The example and the claims of docs/reference/api.md, on three nodes."""

from __future__ import annotations

import json

from openapi_spec_validator import validate

from tests.api.routers import DOCUMENTED, index_operations
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import remove_services
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example

pytestmark = needs_hosts

MANAGERS = 2

CREATE_SERVICE = """
curl -fsS --unix-socket /run/skep.sock http://localhost/services/create \\
    -H 'Skep-Principal: {"kind":"certificate","name":"admin"}' -H 'Skep-Author: admin' \\
    -H 'Content-Type: application/json' \\
    -d '{"Name":"%s","TaskTemplate":{"ContainerSpec":{"Image":"busybox"}},
         "Mode":{"Replicated":{"Replicas":0}}}'
"""


def test_history_names_the_user_of_the_socket_on_every_manager(swarm: Cluster) -> None:
    managers = [swarm[number] for number in range(MANAGERS)]
    for host in managers:
        shell.run(host, CREATE_SERVICE % host.hostname)

    authors = [swarm[0].get(f"/services/{h.hostname}/revisions")[0]["Author"] for h in managers]

    remove_services(swarm)
    assert authors == [f"root@{host.hostname}" for host in managers]


# The first test's time limit includes the start of the swarm, so this slow one comes last.
def test_daemon_serves_the_openapi_document(swarm: Cluster) -> None:
    document = json.loads(shell.run(swarm[-1], example("api.md", "openapi")))

    validate(document)
    assert len(index_operations(document)) == len(DOCUMENTED)
