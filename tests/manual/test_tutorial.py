"""docs/tutorial from its first command to its last, on `make cluster`, and guides/staging.md."""

from __future__ import annotations

import re
import shutil
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.integration.application.images import make_hub_images
from tests.integration.failover.images import make_member_bases
from tests.integration.node.images import docker_archive
from tests.manual.conftest import needs_hosts
from tests.manual.fresh_machine import run_on_fresh_machine
from tests.manual.pages import ROOT, example
from tests.manual.project import OVERLAYS
from tests.manual.shown_output import list_differences

pytestmark = [needs_hosts, pytest.mark.skipif(not shutil.which("restic"), reason="needs restic")]

_PAGES = [*(page.name for page in ROOT.glob("docs/tutorial/*.md")), "staging.md"]
_SEPARATOR = "== next step =="
# The checks may count fewer: if a report splits the eight requests, the last has no counterpart.
_WAIT_FOR_COUNTS = """
SECONDS=0
until [ "$(skep rollout status shop_web | grep -cE '^(stable .*% +6|canary .*% +2) +0 ')" = 2 ]; do
    [ $SECONDS -lt 120 ] || { skep rollout status shop_web; exit 1; }
    sleep 0.2
done
"""
_LIST_TASKS = "skep stack ps shop -q --filter desired-state=running | sort"
_START_ORDERS = f"""
tasks=$({_LIST_TASKS})
(
    for ((number = 1000; ; number++)); do
        curl -s -m 30 -o /dev/null -w '%{{http_code}}\\n' -d photo 10.199.0.12:8080/$number || true
        [ ! -e stop ] || break
        sleep 0.2
    done >statuses
) &
customer=$!
"""
_STOP_ORDERS = f"""
touch stop; wait $customer
sort -u statuses
[ "$tasks" = "$({_LIST_TASKS})" ] || echo 'a task was replaced'
"""
_START_CUSTOMERS = """
rm stop; customers=
for node in 1 2 3; do
    for ((number = node * 100000; ; number++)); do
        [ ! -e stop ] || break
        ! curl -fs -m 10 -o /dev/null -d photo 10.199.0.1$node:8080/$number || echo $number
        sleep 1
    done >acknowledged.$node &
    customers+=" $!"
done
"""
_COUNT_LOST_ORDERS = """
touch stop; wait $customers
for node in 1 2 3; do [ -s acknowledged.$node ]; done
skep exec web shop sql 'select number from orders' | sort >rows
sort acknowledged.* | comm -23 - rows | wc -l
unshipped='select count(*) from orders where number < 100 and shipped is null'
until [ "$(skep exec web shop sql "$unshipped")" = 0 ]; do sleep 1; done
"""
_ORDER_IN_STAGING = """
curl -fs -o /dev/null -d photo -H 'Host: staging.example.com' 10.199.0.11/8
for name in production staging; do
    SKEP_ENV=$name skep run web shop sql 'select number from orders where number < 100 order by 1' |
        xargs
done
skep exec --environment staging web cat /uploads/4
"""
_CHANGE_STAGING = """
sed -i 's/^RELEASE = .*/RELEASE = "9"/' shop.py
skep deploy --env staging
"""


@dataclass(frozen=True)
class Step:
    """Commands for the reader's shell.

    output:     all that a check prints. A page's block is compared with the page instead.
    exit_code:  that of the last command. If it is 0, every command must succeed.
    """

    commands: str
    output: str | None = None
    exit_code: int = 0

    def render(self) -> str:
        if self.exit_code == 0:
            return self.commands
        return f"code=0; {{\n{self.commands}}} || code=$?; [ $code = {self.exit_code} ]"


def list_first_steps(home: Path) -> list[Step]:
    """Return the deploy, the canaries and the rotation, after which a customer still orders."""
    return [
        # The tutorial edits the shop, so a copy takes its place.
        Step(f"mount --bind {home}/shop examples/shop", ""),
        Step(example("first-deploy.md", "cluster")),
        Step(f"docker load -q -i {home}/hub.tar >/dev/null", ""),
        Step(example("first-deploy.md", "deploy")),
        Step(example("first-deploy.md", "order")),
        Step(example("first-deploy.md", "claims")),
        Step(example("first-deploy.md", "status")),
        Step(example("first-canary.md", "release")),
        Step(example("first-canary.md", "compare")),
        Step(_WAIT_FOR_COUNTS, ""),
        Step(example("first-canary.md", "status")),
        Step(example("first-canary.md", "promote")),
        Step(example("first-canary.md", "bad"), exit_code=1),
        Step(example("first-canary.md", "repair")),
        Step(_START_ORDERS, ""),
        Step(example("first-rotation.md", "prepare")),
        Step(example("first-rotation.md", "rotate")),
        Step(example("first-rotation.md", "lock")),
        Step(example("first-rotation.md", "history")),
    ]


def list_later_steps() -> list[Step]:
    return [
        Step(example("first-backup.md", "repository")),
        Step(example("first-backup.md", "schedule")),
        Step(_STOP_ORDERS, "200\n"),
        Step(example("first-backup.md", "back-up")),
        Step(example("first-backup.md", "restore")),
        Step(example("first-backup.md", "check")),
        Step(_START_CUSTOMERS, ""),
        Step(example("lost-node.md", "protect")),
        Step(example("lost-node.md", "functions")),
        Step(example("lost-node.md", "kill")),
        Step(example("lost-node.md", "check")),
        Step(_COUNT_LOST_ORDERS, "0\n"),
        Step("cat >>compose.yaml <<END\n" + example("staging.md", "environments") + "END", ""),
        Step(example("staging.md", "move")),
        Step(example("staging.md", "seal")),
        Step(example("staging.md", "delete")),
        Step(example("staging.md", "deploy")),
        Step(_ORDER_IN_STAGING, "1 2 3 4 5 6 7\n1 2 3 4 5 6 7 8\nremoved\n"),
        Step(_CHANGE_STAGING),
        Step(example("staging.md", "promote")),
        Step("curl -fs 10.199.0.11:8080", "9"),
    ]


def follow_tutorial(tmp_path: Path, later_steps: list[Step]) -> list[str]:
    """Run the first pages and more steps, check their output, and return its warnings."""
    python, _, redis = make_hub_images()
    (tmp_path / "hub.tar").write_bytes(docker_archive([python, redis, *make_member_bases()]))
    shutil.copytree(ROOT / "examples/shop", tmp_path / "shop")
    for name, text in OVERLAYS.items():
        (tmp_path / "shop" / name).write_text(text)
    steps = [*list_first_steps(tmp_path), *later_steps, Step(example("lost-node.md", "down"))]
    script = f"\necho '{_SEPARATOR}'\n".join(step.render() for step in steps)

    session = run_on_fresh_machine(script, tmp_path)

    print(session)  # noqa: T201 - pytest shows it after a failure
    outputs = list(zip(steps, session.split(f"{_SEPARATOR}\n"), strict=True))
    checks = [(step, output) for step, output in outputs if step.output is not None]
    blocks = [(step, output) for step, output in outputs if step.output is None]
    assert [output for _, output in checks] == [step.output for step, _ in checks]
    differences = [list_differences(_PAGES, step.commands, output) for step, output in blocks]
    assert [line for lines in differences for line in lines] == []
    return re.findall("^(?:Warning|Hazard)[^:]*:[^:,]*", session, re.MULTILINE)


@pytest.mark.timeout(900)
def test_first_pages_deploy_release_and_rotate_without_a_warning(tmp_path: Path) -> None:
    assert follow_tutorial(tmp_path, [Step(_STOP_ORDERS, "200\n")]) == []


@pytest.mark.timeout(1500)
def test_tutorial_keeps_the_orders_and_prints_what_its_pages_show(tmp_path: Path) -> None:
    alarms = follow_tutorial(tmp_path, list_later_steps())

    assert alarms == [  # the pages explain these
        "Warning: the restore does not restart the database's clients",
        "Warning: shop_web restarts in a rollout",
        "Warning (downtime): service shop_db",
        "Warning: the cluster has created its first sealing key",
        "Warning: service db keeps its own image",
    ]
