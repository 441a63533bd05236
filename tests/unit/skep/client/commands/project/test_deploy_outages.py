"""A deploy succeeds only if its unchanged services run too, but is not rolled back for them."""

import json
from functools import partial
from pathlib import Path

import pytest

from manager.reporting.traffic_verdicts import SLOW_RESPONSES
from skep.client import waiting
from skep.process.times import SECOND_NS
from tests.unit.manager.stacks.harness import CANARY, service, stack
from tests.unit.manager.stacks.releases import report_errors

pytestmark = pytest.mark.slow


def deploy(project, image, flags="", exit_code=0, labels=None):
    web = {"image": image, "deploy": {"labels": labels or {}}}
    worker = {"image": "worker", "deploy": {"restart_policy": {"condition": "any", "delay": "20s"}}}
    Path("compose.yaml").write_text(json.dumps({"services": {"web": web, "worker": worker}}))
    return project.skep(f"deploy --resolve-image=never {flags}", exit_code)


@pytest.mark.parametrize(
    ("defaults", "labels", "exit_code", "state"),
    [("0.5.0", {}, 1, "deployed"), ("0.5.0", CANARY, 1, "paused"), ("0.4.0", {}, 0, "deployed")],
)
def test_unchanged_service_in_a_crash_loop(project, shop, defaults, labels, exit_code, state):
    deploy(project, "v1", f"--defaults {defaults}", labels=labels)
    break_worker(shop)

    output = deploy(project, "v2", "--until-paused", exit_code, labels)

    assert ("No task of shop_worker is healthy" in output) == bool(exit_code)
    assert shop.revision.State == state


def test_deploy_waits_for_an_unchanged_service_that_restarts(project, shop):
    deploy(project, "v1")
    shop.wait(60)
    shop.crash("worker")

    deploy(project, "v2")

    assert "0/1" not in project.skep("stack status shop")


@pytest.mark.parametrize(
    ("defaults", "failing_s", "exit_code"), [("0.5.0", 600, 1), ("0.5.0", 20, 0), ("0.4.0", 600, 0)]
)
def test_requests_that_keep_failing(project, shop, monkeypatch, defaults, failing_s, exit_code):
    deploy(project, "v1", f"--defaults {defaults}")
    started_ns = shop.clock.now_ns()

    def fail_requests(_seconds):
        if shop.clock.now_ns() < started_ns + failing_s * SECOND_NS:
            report_errors(shop, 1, started_ns=started_ns)
        shop.wait(1)

    monkeypatch.setattr(waiting.time, "sleep", fail_requests)

    output = deploy(project, "v2", exit_code=exit_code)

    assert ("shop_web: 20 % of requests fail" in output) == bool(exit_code)
    assert ("`skep rollback` undoes this deploy" in output) == bool(exit_code)
    assert shop.revision.State == "deployed"


def test_errors_fail_a_deploy_before_the_status_reports_them(project, shop, monkeypatch):
    deploy(project, "v1")
    verdicts, web_id = shop.leader.verdicts, shop.get("web").id

    def fail_requests(_seconds):
        report_errors(shop, 1)
        [verdicts.error_bursts[web_id]] = verdicts.problems[web_id]
        verdicts.put(web_id, [], frozenset())

    monkeypatch.setattr(waiting.time, "sleep", fail_requests)

    assert "Requests to shop_web are failing" in deploy(project, "v2", exit_code=1)


@pytest.mark.parametrize(("earlier_s", "exit_code"), [(0, 1), (60, 0)])
def test_only_new_errors_fail_the_wait_for_a_pause(
    project, shop, monkeypatch, earlier_s, exit_code
):
    deploy(project, "v1", labels=CANARY)
    started_ns = shop.clock.now_ns()
    report_errors(shop, earlier_s)
    monkeypatch.setattr(
        waiting.time, "sleep", lambda _: report_errors(shop, 1, started_ns=started_ns)
    )

    output = deploy(project, "v2", "--until-paused", exit_code, CANARY)

    assert ("Requests to shop_web are failing" in output) == bool(exit_code)
    assert shop.revision.State == "paused"


@pytest.mark.parametrize(
    ("has_traffic", "is_broken"), [(True, True), (True, False), (False, False)]
)
def test_deploy_waits_for_errors_after_its_job(project, shop, monkeypatch, has_traffic, is_broken):
    def deploy_job(image, exit_code=0):
        migrate = {"image": image, "deploy": {"mode": "replicated-job"}}
        services = {"web": {"image": "web"}, "migrate": migrate}
        Path("compose.yaml").write_text(json.dumps({"services": services}))
        return project.skep("deploy --resolve-image=never", exit_code)

    def notice_errors_late(_seconds):
        if is_broken and shop.clock.now_ns() > started_ns + 15 * SECOND_NS:
            report_errors(shop, 1, started_ns=started_ns)
        shop.wait(1)

    deploy_job("v1")
    if has_traffic:
        shop.leader.verdicts.last_request_ns[shop.get("web").id] = shop.clock.now_ns()
    started_ns = shop.clock.now_ns()
    monkeypatch.setattr(waiting.time, "sleep", notice_errors_late)

    output = deploy_job("v2", exit_code=int(is_broken))

    assert ("Checking the requests after the jobs." in output) == has_traffic


def break_worker(shop):
    shop.plan_crashes(shop.images["worker"][0], 4)
    shop.crash("worker")
    shop.wait(60)


def test_rollback_only_warns_since_a_retry_would_go_further_back(project, shop):
    for image in ("v1", "v2"):
        deploy(project, image)
    break_worker(shop)

    output = project.skep("rollback")

    assert "Warning: no task of shop_worker is healthy" in output
    assert "runs the release of revision 1" in output


def serve_requests(shop, monkeypatch, *, fails):
    """Report requests every five seconds. The leader notices errors only after ten."""
    verdicts, web_id, failing_s = shop.leader.verdicts, shop.get("web").id, 0
    verdicts.last_request_ns[web_id] = shop.clock.now_ns()

    def serve(_seconds):
        nonlocal failing_s
        failing_s = failing_s + 1 if fails() else 0
        report_errors(shop, 1) if failing_s > 10 else shop.wait(1)
        if int(shop.clock.time()) % 5 == 0:
            verdicts.last_request_ns[web_id] = shop.clock.now_ns()
            if failing_s:
                verdicts.last_error_ns[web_id] = shop.clock.now_ns()

    monkeypatch.setattr(waiting.time, "sleep", serve)


@pytest.mark.parametrize(("defaults", "exit_code"), [("0.6.0", 1), ("0.5.0", 0)])
@pytest.mark.parametrize(("labels", "state"), [({}, "deployed"), (CANARY, "rolled_back")])
def test_rollback_fails_but_stays_if_requests_fail_after_it(
    project, shop, monkeypatch, defaults, exit_code, labels, state
):
    for image in ("v1", "v2"):
        deploy(project, image, f"--defaults {defaults} --until-paused", labels=labels)
    serve_requests(shop, monkeypatch, fails=lambda: shop.revision.State.is_final)

    output = project.skep("rollback", exit_code)

    assert ("Requests to shop_web are failing" in output) == bool(exit_code)
    assert "undoes this deploy" not in output
    assert (shop.revision.State, shop.images["web"]) == (state, ["v1:latest"])


def test_rollback_fails_if_requests_still_hang_after_it(project, shop, monkeypatch):
    for image in ("v1", "v2"):
        deploy(project, image)
    hang = partial(report_errors, shop, 1, started_ns=shop.clock.now_ns(), reason=SLOW_RESPONSES)
    monkeypatch.setattr(waiting.time, "sleep", lambda _: hang())

    assert "Requests to shop_web are failing" in project.skep("rollback", 1)


def test_errors_from_before_a_rollback_neither_fail_nor_hold_it(project, shop, monkeypatch):
    for image in ("v1", "v2"):
        deploy(project, image, "--defaults 0.6.0")
    report_errors(shop, 30)
    serve_requests(shop, monkeypatch, fails=lambda: False)

    assert "Waiting for requests" not in project.skep("rollback")


def test_slow_deploy_shows_the_last_health_check_without_secrets(project, shop):
    project.deploy("v1")
    shop.leader.tunnels.failed_check = "trying\ncurl: password first was refused"
    for agent in shop.agents.values():
        agent.start_times_s["v2:latest"] = 60

    output = project.deploy("v2")

    assert "its health check fails: curl: password *** was refused" in output


def test_next_deploy_does_not_hide_the_outage(project, shop, monkeypatch):
    deploy(project, "v1")
    break_worker(shop)

    def deploy_meanwhile(_seconds):
        if (shop.revision.Number, shop.revision.State) == (2, "deployed"):
            deploy(project, "v3", "--detach")
        shop.wait(3)

    monkeypatch.setattr(waiting.time, "sleep", deploy_meanwhile)

    assert "No task of shop_worker is healthy" in deploy(project, "v2", exit_code=1)


@pytest.mark.parametrize(("failing_s", "exit_code"), [(600, 1), (25, 0), (10, 0)])
def test_rotation_fails_only_if_requests_keep_failing(
    project, shop, monkeypatch, failing_s, exit_code
):
    """The errors of a password's gap reach the leader only after the last task has started."""
    shop.deploy(stack(service("web", secrets=("shop_key",)), key=b"1"))
    Path("new.txt").write_text("2")
    started_ns = shop.clock.now_ns()

    def fail_requests(_seconds):
        end_ns = max(task.running_ns for task in shop.view.tasks) + failing_s * SECOND_NS
        is_failing = shop.clock.now_ns() < end_ns
        report_errors(shop, 1, started_ns=started_ns) if is_failing else shop.wait(1)

    monkeypatch.setattr(waiting.time, "sleep", fail_requests)

    output = project.skep("secret rotate shop_key new.txt", exit_code)

    assert output.count("Waiting for requests to shop_web to succeed.") == 1
    assert ("fail since the rotation" in output) == bool(exit_code)
    assert ("`skep secret rollback shop_key`" in output) == bool(exit_code)
