"""The examples of from-swarm.md, on the shared swarm."""

from __future__ import annotations

from tests.integration.cluster.gateway import load_web
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import running_tasks
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import example
from tests.manual.shown_output import list_differences

pytestmark = needs_hosts

PAGES = ["from-swarm.md"]


def test_stack_of_docker_gets_a_home_for_its_volume_and_keeps_its_data(swarm: Cluster) -> None:
    manager = swarm[0]
    load_web(swarm, {"1": {}})
    (shell.home(manager) / "stack.yml").write_text(example("from-swarm.md", "stack.yml"))
    shell.run(manager, example("from-swarm.md", "docker"))
    shell.run(manager, "docker exec site_web.1 sh -c 'echo photo >/uploads/1'")
    [task] = running_tasks(manager, "site_web")

    plan = example("from-swarm.md", "plan")
    assert list_differences(PAGES, plan, shell.run(manager, plan)) == []
    shell.run(manager, "VERSION=1 skep stack deploy -c stack.yml site")
    assert [kept["ID"] for kept in running_tasks(manager, "site_web")] == [task["ID"]]

    switch = example("from-swarm.md", "defaults")
    assert list_differences(PAGES, switch, shell.run(manager, switch)) == []
    assert shell.run(manager, "docker exec site_web.1 cat /uploads/1") == "photo\n"
    assert '"version":"1"' in shell.run(manager, "curl -fsS --noproxy '*' http://127.0.0.1:8080/")
