"""The dashboard's view of an application with traffic, a database, a job and a crash."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest
from playwright.sync_api import Browser, Page, expect

from skep.api.types.auth.access import AccessPolicy, AccessScope, Grant
from tests.integration.cluster import access
from tests.integration.cluster.browser_tab import (
    AXE,
    button,
    card,
    confirm,
    find_layout_faults,
    link,
    open_tab,
    rows,
)
from tests.integration.cluster.dashboard_shop import FATAL, PASSWORD, crash_worker, deploy_shop
from tests.integration.cluster.gateway import (
    Connection,
    get,
    host_netns,
    load_web,
    needs_haproxy,
    steady_requests,
    wait_until_routed,
)
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.services import load_busybox, tasks, wait_for_tasks
from tests.integration.cluster.swarm import create_swarm
from tests.support.browser import CHROMIUM, launch_chromium
from tests.support.waiting import wait_until

pytestmark = [
    needs_haproxy,
    pytest.mark.skipif(not (CHROMIUM and AXE.exists()), reason="needs chromium and axe-core"),
    pytest.mark.timeout(300),  # the first test also waits for the cluster and the browser
]

HOST = {"Host": "shop.example.com"}
POLICY = AccessPolicy(
    Scopes=[AccessScope(Name="sales", Stacks=["shop"], Managers=True)],
    Grants=[
        Grant(User="ada", Role="admin", Scope="*"),
        Grant(User="vera", Role="viewer", Scope="sales"),
        Grant(User="otto", Role="operator", Scope="sales"),
    ],
)


@pytest.fixture(scope="module")
def machines() -> Iterator[Cluster]:
    with hosts_on_a_lan(2) as hosts:
        yield hosts


@pytest.fixture(scope="module")
def manager(machines: Cluster) -> Host:
    """Provide a swarm of one node, with two revisions of the shop."""
    host = machines[0]
    access.add_tls_ports([host])
    host.flags = (*host.flags, "--dashboard")
    create_swarm([host], managers=1, heartbeat="2s")
    load_busybox([host])
    load_web([host], {"1": {}, "2": {}})
    deploy_shop(host, "1")
    deploy_shop(host, "2")
    access.apply_policy(host, POLICY)
    for name in ("ada", "vera", "otto"):
        access.call_as_root(host, "POST", "/cluster/access/users", {"Name": name})
    wait_until_routed(host_netns(host), host.address, 80, "2", HOST)
    return host


@pytest.fixture(scope="module")
def browser(manager: Host, machines: Cluster) -> Iterator[Browser]:
    """Run on a host without containers: Chromium drops requests when an interface appears."""
    with launch_chromium(host_netns(machines[1])) as chromium:
        yield chromium


@pytest.fixture
def log_in(browser: Browser, manager: Host) -> Iterator[Callable[[str, str], Page]]:
    with ExitStack() as tabs:

        def log_in_as(name: str, address: str) -> Page:
            base_url = f"https://{manager.address}:{access.TLS_PORT}/dashboard/"
            tab = tabs.enter_context(open_tab(browser, base_url))
            tab.goto(address)
            tab.get_by_label("Token").fill(access.create_token(manager, name, is_one_time=True))
            button(tab, "Log in").click()
            expect(tab.get_by_role("banner")).to_contain_text(name)
            return tab

        yield log_in_as


def crash_and_recover(manager: Host, *, leaks: bool = False) -> str:
    """Crash the worker's task, wait for the next one, and return the id of the crashed one."""
    [task] = wait_for_tasks(manager, "shop_worker", 1)
    crash_worker(manager, leaks=leaks)
    wait_until(
        lambda: wait_for_tasks(manager, "shop_worker", 1)[0]["ID"] != task["ID"], "a new task"
    )
    return task["ID"]


def test_log_line_of_a_crash_is_one_click_from_the_first_page(log_in, manager: Host) -> None:
    task_id = crash_and_recover(manager)
    page = log_in("otto", "./")

    link(rows(card(page, "Recent failures"), "shop_worker"), "Log").click()

    expect(card(page, "Lines").locator("samp")).to_have_text(["waiting for orders", FATAL])
    assert page.url.endswith(f"shop_worker/logs?task={task_id}")


def test_finding_leads_to_the_log_of_a_task_that_is_gone(log_in, manager: Host) -> None:
    manager.docker("swarm", "update", "--task-history-limit=0")
    task_id = crash_and_recover(manager, leaks=True)
    wait_until(lambda: len(tasks(manager, "shop_worker")) == 1, "the crashed tasks to be deleted")
    manager.docker("swarm", "update", "--task-history-limit=5")
    page = log_in("otto", "./")
    finding = card(page, "What is wrong").get_by_role("listitem").filter(has_text="shop_worker")

    link(finding, "Show the log").click()

    expect(card(page, "Lines").locator("samp")).to_have_text(["waiting for orders", FATAL])
    assert page.url.endswith(f"?task={task_id}")
    page.goto("stacks/shop/logs?search=fatal")
    page.get_by_label("Service", exact=True).select_option("shop_db")
    expect(card(page, "Lines")).to_contain_text("No line contains")
    page.get_by_label("Service", exact=True).select_option("shop_worker")
    expect(card(page, "Lines").locator(f"[title*='{task_id}']")).to_have_count(1)


def test_web_service_opens_on_its_address_traffic_and_requests(log_in, manager: Host) -> None:
    page = log_in("otto", "services/shop_web")
    addresses = page.get_by_label("Addresses")
    urls = ["http://shop.example.com", f"http://{manager.address}:8080"]
    expect(addresses.get_by_role("link")).to_have_text(urls)
    expect(addresses).to_contain_text("http://*.shop.example.com")
    expect(card(page, "Settings")).to_contain_text("DATABASE_PASSWORD")
    expect(card(page, "Settings")).to_contain_text("1 task at a time, start-first")

    with steady_requests(Connection(host_netns(manager), manager.address, 80), "/cart", HOST, 0.05):
        expect(card(page, "Request rate")).to_contain_text(re.compile(r"Requests [\d.]*[1-9]"))
        for slot in (1, 2):
            expect(rows(page, f"shop_web.{slot}")).to_contain_text(re.compile(r"/s0%[\d.]+ ms"))
    assert find_layout_faults(page, "traffic") == []
    with page.expect_response(re.compile("history=86400")) as day:
        button(card(page, "Traffic"), "Last day").click()
    assert day.value.status == 200

    link(page, "Requests").click()
    get(host_netns(manager), manager.address, 80, "/<b>bold</b>?key=hidden", HOST)
    expect(rows(page, "/<b>bold</b>")).to_contain_text(re.compile(r"200GET.*shop_web\.[12]"))
    expect(page.get_by_role("main")).not_to_contain_text("hidden")
    assert find_layout_faults(page, "requests") == []


def test_job_is_run_and_shows_its_schedule_results_and_logs(log_in) -> None:
    page = log_in("otto", "services/shop_report")
    expect(card(page, "Schedule")).to_contain_text("At 03:00 on February 29 (Europe/Berlin)")
    expect(card(page, "Runs")).to_contain_text("No run yet")

    button(page, "Run now").click()
    confirm(page, "Run", "skep run shop_report")

    expect(rows(page, "Run 1").locator("[data-title='Exit code']")).to_have_text("2")
    expect(card(page, "Resource usage")).to_have_count(0)
    assert find_layout_faults(page, "job") == []
    output = card(page, "What is wrong").locator("samp")
    expect(output).to_contain_text("no space left for the report")
    link(rows(page, "Run 1"), "Log").click()
    expect(card(page, "Lines")).to_contain_text("reading the orders")


@pytest.mark.parametrize("base", ["services/shop_db", "stacks/shop"])
def test_rollback_shows_its_plan_and_hazards_first(log_in, manager: Host, base: str) -> None:
    spec = manager.get("/services/shop_db")["Spec"]
    page = log_in("ada", f"{base}/revisions")

    button(rows(page, "Revision 1"), "Roll back").click()

    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("Service shop_db: requests fail until its new task runs")
    change = dialog.locator(".diff", has_text="shop_db")
    expect(change.locator("dt, del, ins")).to_have_text(["Env.VERSION", "2", "1"])
    assert find_layout_faults(page, f"plan-{base}") == []
    assert manager.get("/services/shop_db")["Spec"] == spec


def test_variables_show_no_values_even_to_an_administrator(log_in) -> None:
    page = log_in("ada", "services/shop_web")

    expect(card(page, "Settings")).to_contain_text("DATABASE_PASSWORD")
    assert PASSWORD not in page.content()


def test_scoped_viewer_gets_every_page_without_output_or_refusals(log_in, manager: Host) -> None:
    crash_and_recover(manager, leaks=True)
    wait_until(lambda: "FATAL" in str(manager.get("/cluster/overview?output=1")), "a finding")
    page = log_in("vera", "./")
    main, failures = page.get_by_role("main"), []
    page.on("response", lambda response: response.ok or failures.append(response.url))
    pages = {
        "./": "shop_worker",
        "stacks/shop": "shop_rows",
        "services/shop_web": "Request rate",
        "services/shop_db": "Last backup",
        "services/shop_worker": "last failure",
        "services/shop_report": "Schedule",
        "nodes/host0": "free of",
        "events": "shop_worker.1",
    }

    for address, text in pages.items():
        page.goto(address)
        expect(main).to_contain_text(text)
        expect(page.get_by_label("Loading")).to_have_count(0)
        expect(main).not_to_contain_text(re.compile(r"FATAL: pass|\(hidden\)"))
        expect(main.locator("a[href*='/logs'], a[href*='/requests']")).to_have_count(0)

    assert failures == []
    assert manager.get("/cluster/audit?user=vera&result=refused")["Records"] == []


def test_stack_whose_database_cannot_run_has_no_green_badge(log_in, manager: Host) -> None:
    page = log_in("vera", "stacks")
    manager.docker("service", "update", "-d", "--constraint-add=node.labels.x!=1", "shop_db")
    manager.docker("node", "update", "--label-add=x=1", "host0")
    try:
        expect(rows(page, "shop").locator(".badge.bad")).to_have_text("failing")
        page.goto("./")
        expect(card(page, "What is wrong")).to_contain_text("shop_db")
        expect(card(page, "What is wrong")).to_contain_text(re.compile(r"\d+ passed, \d failed"))
    finally:
        manager.docker("node", "update", "--label-rm=x", "host0")


def test_preview_has_its_address_and_expiry_and_its_name_stays_text(log_in, manager: Host) -> None:
    name = "fix/<b>search</b>"
    web = {
        "Name": "pr_web",
        "Labels": {"skep.http.port": "80", "skep.http.host": "pr.example.com"},
        "TaskTemplate": {"ContainerSpec": {"Image": "web:1"}},
    }
    request = {
        "Spec": {"Name": "pr", "Services": [web]},
        "Environment": {"Name": name, "TTL": 80 * 3600 * 10**9},
    }
    access.call_as_root(manager, "POST", "/stacks/pr/deploy", request)
    wait_for_tasks(manager, "pr_web", 1)
    page = log_in("ada", "stacks")

    row = rows(page, f"{name}, expires in 3")
    expect(link(row, "http://pr.example.com")).to_be_visible()
    assert find_layout_faults(page, "previews") == []
    page.goto("stacks/pr")
    expect(page.get_by_role("main")).to_contain_text(f"environment {name}, expires in 3")
