"""Public compose projects on three machines: each works twice, or its plan says what to write."""

import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.integration.application.machines import run_machines
from tests.integration.application.projects import FOLDER, TAGS, Project
from tests.integration.application.stand_ins import push_stand_ins
from tests.integration.cluster.lan_registry import run_lan_registry
from tests.manual.conftest import needs_hosts

pytestmark = [needs_hosts, pytest.mark.timeout(900)]

# A deploy mostly waits, for health checks and for its monitoring period.
PROJECTS_AT_ONCE = 6


def try_project(project):
    if "plan" in project.notes:
        project.check_plan()
        if "remedy" not in project.notes:
            return
        project.apply_remedy()
    try:
        for tag in TAGS:
            project.deploy(tag)
    finally:
        project.remove()


@pytest.fixture(scope="module")
def trials(request):
    """Try the selected projects on one cluster, several at a time; return a future for each.

    All end before the first test does: between tests, pytest changes the environment, which the
    threads read.
    """
    items = [item for item in request.session.items if item.path == request.path]
    with (
        tempfile.TemporaryDirectory(prefix="laptop-") as laptop,
        run_machines(Path(laptop)) as machines,
        run_lan_registry(machines) as registry,
        ThreadPoolExecutor(PROJECTS_AT_ONCE) as pool,
    ):
        for tag in TAGS:
            push_stand_ins(registry.local, tag)
        names = [item.callspec.params["name"] for item in items]
        return {
            name: pool.submit(try_project, Project(name, Path(laptop), machines, registry))
            for name in names
        }


@pytest.mark.parametrize("name", sorted(path.stem for path in FOLDER.glob("*.yaml")))
def test_project_works_in_two_deploys_or_its_plan_says_what_to_write(trials, name):
    trials[name].result()
