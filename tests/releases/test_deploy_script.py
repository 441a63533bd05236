"""A user's deploy script has the same results before and after an upgrade, with either client.

The script deploys tests/data/releases/project. Its transcript has the exit codes, the output, and
what the tasks see: their variables, secrets, configs and data.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import pytest

from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.releases import UpgradableHost, cache_release
from tests.integration.cluster.swarm import create_swarm
from tests.integration.node.images import busybox_archive
from tests.manual import shell
from tests.manual.conftest import needs_hosts
from tests.manual.pages import ROOT
from tests.releases.record import TRANSCRIPTS, write_command
from tests.releases.transcript import Step, run_steps, without_added_fields
from tests.releases.upgrade import upgrade

pytestmark = [needs_hosts, pytest.mark.timeout(600)]  # the fixture runs the script four times

_FUNCTIONS = """
export INHERITED='from the shell'
deploy() { RELEASE=$1 skep stack deploy --resolve-image never -c compose.yaml $STACK; }
plan() {
    RELEASE=$1 skep stack plan --resolve-image never --detailed-exitcode -c compose.yaml $STACK
}
container() { docker ps -q --filter name=${STACK}_$1; }
show() {
    docker exec $(container web) sh -c '
        env | grep -v ^HOSTNAME= | sort
        stat -Lc "%n %a" /run/secrets/*
        grep . /run/secrets/* /settings.conf /public/index.html /data/*'
}
tasks() { docker service ps --format '{{.Name}} {{.DesiredState}}' ${STACK}_$1; }
"""
_SHOW = Step("show")
_SHORT_IDS = r"\b(?!\d+\b)[0-9a-z]{12}\b"
# The name of a config for a bind-mounted file has a hash that differs between stacks.
_FILE_HASH = r"(?<=_index-html-)[0-9a-f]{8}"

DEPLOYS: Sequence[Step] = (
    Step("""
        echo first token | docker secret create $STACK-token -
        echo first key > api-key.txt
        echo colour = blue > settings.conf
        RELEASE=1 skep stack config -c compose.yaml
        plan 1
    """),
    # The lines of progress depend on timing.
    Step("deploy 1", output="last line"),
    Step("""
        docker exec $(container web) sh -c 'echo "$PASSWORD" > /data/password'
        show
        echo second key > api-key.txt
        echo colour = red > settings.conf
        plan 2
    """),
    Step("deploy 2", output="last line"),
    Step("show\ncontainer web > container.txt"),
)
LATER_CHANGES: Sequence[Step] = (
    Step("plan 2\ndeploy 2\ncontainer web | cmp - container.txt"),
    Step("skep stack rollback $STACK", output="last line"),
    _SHOW,
    Step("skep stack rollback $STACK", output="last line"),
    _SHOW,
    Step("echo second token | skep secret rotate $STACK-token -", output="none"),
    _SHOW,
    Step("echo third key > api-key.txt\ndeploy bad", output="none"),
    Step("""
        show
        skep stack status -q $STACK
        skep stack history $STACK
        skep secret history ${STACK}_api_key
        skep claim ls | grep -c $STACK
        docker service inspect -f '{{json .Spec.TaskTemplate}}' ${STACK}_web ${STACK}_worker
    """, varying=_SHORT_IDS),
    Step("""
        docker kill --signal USR1 $(container worker)
        await 'tasks worker | grep Shutdown'
        tasks worker | wc -l
    """),
    # The volume outlives its stack, and the password in it must still fit.
    Step("""
        docker stack rm $STACK
        await '! docker network inspect ${STACK}_default && ! container | grep .'
    """),
    Step("deploy 3", output="last line"),
    Step("show\ndocker stack rm $STACK"),
)  # fmt: skip


@dataclass(frozen=True)
class Results:
    """The script's transcript on a release, and those that involve the upgraded cluster."""

    version: str
    released: str
    upgraded: dict[str, str]
    errors: str


def run_script(hosts: Cluster, stack: str, client: Path, steps: Sequence[Step]) -> str:
    """Run steps in a stack's own copy of the project; return their transcript."""
    project = shell.home(hosts[0]) / stack
    if not project.exists():
        shutil.copytree(TRANSCRIPTS / "project", project)
    setup = f"export STACK={stack}; cd {stack}{_FUNCTIONS}"
    transcript = run_steps(hosts, ROOT, [replace(step, setup=setup) for step in steps], client)
    return re.sub(_FILE_HASH, "HASH", transcript.replace(stack, "STACK"))


@pytest.fixture(
    scope="module", params=[pytest.param("0.3.0", marks=pytest.mark.release), "0.4.0", "0.5.0"]
)
def results(request: pytest.FixtureRequest, tmp_path_factory) -> Results:
    """Provide the results of a cluster of one node. Each run has its own stack.

    The stacks' names differ only in their last character, since tables cut long messages short.
    """
    release, bin_dirs = cache_release(request.param), tmp_path_factory.mktemp("clients")
    old, new = write_command(release, bin_dirs / "old"), write_command(ROOT, bin_dirs / "new")
    script = (*DEPLOYS, *LATER_CHANGES)
    with (
        hosts_on_a_lan(1, partial(UpgradableHost, program=release)) as hosts,
        ThreadPoolExecutor() as pool,
    ):
        create_swarm(hosts, managers=1, heartbeat="1m")
        hosts[0].docker("load", stdin=busybox_archive())
        start = partial(pool.submit, run_script, hosts)
        runs = [start("app1", old, script), start("app2", old, DEPLOYS)]
        released, begun = (run.result() for run in runs)

        upgrade(hosts)

        runs = [
            start("app3", old, script),
            start("app4", new, script),
            start("app2", new, LATER_CHANGES),
        ]
        with_old, with_new, continued = (run.result() for run in runs)
        upgraded = {"old client": with_old, "new client": with_new, "old stack": begun + continued}
        errors = (shell.home(hosts[0]) / "errors.log").read_text()
    return Results(request.param, released, upgraded, errors)


@pytest.mark.parametrize("case", ["old client", "new client", "old stack"])
def test_script_has_the_results_of_its_release(results: Results, case: str) -> None:
    expected = results.released
    if case == "new client":  # `PRIVATE_VALUES` holds at every level
        expected = expected.replace("Env.RELEASE: 1 -> 2", "Env.RELEASE: (hidden) -> (hidden)")

    lines = without_added_fields(results.upgraded[case], expected)

    assert lines == expected.splitlines(), results.errors


def test_script_shows_what_distinguishes_the_releases(results: Results) -> None:
    """Runs that all failed in the same way would be equal too."""
    failed = re.findall(r"(?m)^\[[1-9]\d*\] (.*)", results.released)
    keys = re.findall(r"api_key:(\w+) key", results.released)
    [password] = set(re.findall(r"(?m)^    PASSWORD=(.*)", results.released))
    [worker_tasks] = re.findall(r"wc -l\n +(\d+)", results.released)

    assert (password, keys[2], worker_tasks, failed[2:]) == {
        "0.3.0": ('"s3cret"', "first", "2", ["deploy bad", "skep claim ls | grep -c $STACK"]),
        "0.4.0": ("s3cret", "second", "1", ["skep stack rollback $STACK", "deploy bad"]),
        "0.5.0": ("s3cret", "second", "1", ["skep stack rollback $STACK", "deploy bad"]),
    }[results.version]
