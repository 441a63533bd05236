"""Images while a cluster of release 0.3.0 is upgraded, one node at a time.

The tests run in order, and each continues the upgrade.
"""

from functools import partial

import pytest

from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.lan_registry import run_lan_registry
from tests.integration.cluster.projects import QUICK, write
from tests.integration.cluster.releases import UpgradableHost, cache_release
from tests.integration.cluster.services import load_busybox, running_tasks, wait_for_tasks
from tests.integration.cluster.swarm import create_swarm, wait_until_settled
from tests.integration.node.registry import BINARY
from tests.manual import shell
from tests.support.waiting import wait_until

pytestmark = [
    pytest.mark.skipif(BINARY is None, reason="needs docker-registry"),
    pytest.mark.timeout(600),
]


@pytest.fixture(scope="module")
def hosts():
    """Provide a manager and two workers of 0.3.0, which have pulled the image of `api`."""
    release = cache_release("0.3.0")
    with hosts_on_a_lan(3, partial(UpgradableHost, program=release)) as hosts:
        create_swarm(hosts, managers=1, heartbeat="10s")
        load_busybox(hosts)
        with run_lan_registry(hosts) as registry:
            manager = hosts[0]
            for version in "12":
                name = f"{registry.host}/api:{version}"
                dockerfile = f"FROM busybox\nLABEL version={version}\n"
                manager.docker("build", "-t", name, "-", stdin=dockerfile.encode())
                manager.docker("push", name)
                manager.docker("rmi", name)
            idle = "command: sleep 1d, init: true"
            api = f"image: '{registry.host}/api:$V', {idle}, deploy: {{mode: global, {QUICK}}}"
            web = f"build: ., {idle}, deploy: {{replicas: 3, {QUICK}}}"
            files = {
                "api.yaml": f"services: {{api: {{{api}}}}}",
                "compose.yaml": f"name: shop\nservices: {{web: {{{web}}}}}",
                "Dockerfile": "FROM busybox\nRUN echo one >/version\n",
            }
            write(manager, files)
            shell.run(manager, "V=1 docker stack deploy --detach -c api.yaml api")
            wait_for_tasks(manager, "api_api", 3)
            yield hosts


def upgrade(hosts, host):
    host.change_release(None)
    wait_until_settled(hosts, 1)
    wait_for_tasks(hosts[0], "api_api", 3)


def list_node_ids(manager, service):
    return {task["NodeID"] for task in running_tasks(manager, service)}


def list_versions(host):
    return {(image["Labels"] or {}).get("version") for image in host.get("/images/json")} - {None}


def test_old_leader_refuses_a_build_with_the_reason(hosts):
    upgrade(hosts, hosts[1])

    output = shell.run(hosts[0], "skep stack deploy 2>&1", exit_code=1)

    assert "needs Skep 0.4.0 on the managers" in output
    assert len(hosts[0].get("/services")) == 1


def test_old_worker_pulls_from_the_registry_and_the_plan_says_so(hosts):
    manager = hosts[0]
    upgrade(hosts, manager)

    plan = shell.run(manager, "V=2 skep stack plan -c api.yaml api 2>&1")
    shell.run(manager, "V=2 skep stack deploy -c api.yaml api")

    assert "a release before 0.4.0 runs on host2, and pulls images from their registries" in plan
    for host in hosts:
        assert host.docker("ps", "--format", '{{.Label "version"}}').stdout == "2\n"


def test_built_image_runs_only_on_new_nodes_and_the_plan_names_the_old_one(hosts):
    manager = hosts[0]

    plan = shell.run(manager, "skep stack plan 2>&1")
    shell.run(manager, "skep stack deploy")

    assert "cannot fetch it from other nodes: upgrade host2" in plan
    assert list_node_ids(manager, "shop_web") == {host.info()["NodeID"] for host in hosts[:2]}


def test_list_of_images_names_the_old_node(hosts):
    output = shell.run(hosts[0], "skep image ls 2>&1", exit_code=1)

    assert "lacks the images of host2 (it runs a release before 0.4.0" in output


def test_upgraded_worker_fetches_the_built_image(hosts):
    manager = hosts[0]
    manager.skep("compatibility", "set", "0.4.0")
    upgrade(hosts, hosts[2])

    manager.docker("service", "update", "-d", "--constraint-add=node.hostname==host2", "shop_web")

    expected = {hosts[2].info()["NodeID"]}
    wait_until(lambda: list_node_ids(manager, "shop_web") == expected, "the tasks to move", 60)


def test_prune_spares_the_images_that_the_old_release_has_pulled(hosts):
    manager = hosts[0]
    shell.run(manager, "skep stack rm api")
    wait_until(
        lambda: not any(h.docker("ps", "-aq", "--filter=name=api_").stdout for h in hosts),
        "the containers to go",
    )
    assert [*map(list_versions, hosts)] == [{"1", "2"}] * 3

    def is_pruned():
        manager.skep("image", "prune")
        # One node keeps an image whose digest a client has just been given.
        return any("2" not in list_versions(host) for host in hosts[:2])

    wait_until(is_pruned, "the image that the new release has pulled to go")
    assert "1" in list_versions(hosts[0]) & list_versions(hosts[1])
    assert list_versions(hosts[2]) == {"1", "2"}
