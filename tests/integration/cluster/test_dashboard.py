"""The dashboard in Chromium, on two managers and a worker: docs/reference/dashboard.md."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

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
from tests.integration.cluster.gateway import (
    Connection,
    host_netns,
    load_web,
    needs_haproxy,
    steady_requests,
    wait_until_routed,
)
from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster, hosts_on_a_lan
from tests.integration.cluster.services import create_service, load_busybox, wait_for_tasks
from tests.integration.cluster.swarm import create_swarm, write_with_retry
from tests.manual import shell
from tests.manual.pages import example
from tests.support.browser import CHROMIUM, launch_chromium

pytestmark = [
    needs_haproxy,
    pytest.mark.skipif(not (CHROMIUM and AXE.exists()), reason="needs chromium and axe-core"),
    pytest.mark.timeout(300),  # the first test also waits for the cluster and the browser
]

MARKUP = "<img src=x onerror=alert(1)>"
POLICY = AccessPolicy(
    Scopes=[AccessScope(Name="sales", Stacks=["shop"], Managers=True)],
    Grants=[
        Grant(Group="viewers", Role="viewer", Scope="*"),
        Grant(Group="operators", Role="operator", Scope="*"),
        Grant(Group="sales", Role="deployer", Scope="sales"),
    ],
)
STACK = f"""
services:
  orders:
    image: busybox
    init: true
    command: [sh, -c, 'echo "order {MARKUP}"; echo payment timeout >&2; exec sleep 1d']
    environment: [FLOW]
    deploy:
      replicas: 2
      labels: {{note: "{MARKUP}"}}
      placement: {{constraints: [node.role==worker]}}
      update_config: {{parallelism: 0, monitor: 100ms}}
"""
SLEEPER = ("--no-resolve-image", "--init", "--update-monitor=100ms", "busybox", "sleep", "1d")
PAGES = {
    "overview": "no suitable node",
    "stacks": "deployed",
    "stacks/shop": "shop_orders",
    "stacks/shop/logs": "payment timeout",
    "stacks/shop/revisions": "Env.FLOW",
    "services": "shop_orders",
    "services/shop_orders": f"note={MARKUP}",
    "services/shop_orders/rollout": "No rollout yet",
    "services/shop_orders/revisions": "Env.FLOW",
    "services/missing": "Not found",
    "tasks": "no suitable node",
    "nodes": "host2",
    "nodes/host2": "shop_orders.1",
    "volumes": "none (on host0)",
    "secrets": "api-key",
    "secrets/api-key": "unplaced.1",
    "events": "Details",
    "audit": "unix:root",
}
"""Each page, and a text that shows that its data has arrived."""


@pytest.fixture(scope="module")
def machines() -> Iterator[Cluster]:
    with hosts_on_a_lan(4) as hosts:
        yield hosts


@pytest.fixture(scope="module")
def laptop(machines: Cluster) -> Host:
    """Provide a host without containers: Chromium drops requests when an interface appears."""
    return machines[3]


@pytest.fixture(scope="module")
def swarm(machines: Cluster) -> Cluster:
    hosts = machines[:3]
    access.add_tls_ports(hosts)
    hosts[1].flags = (*hosts[1].flags, "--dashboard")
    create_swarm(hosts, managers=2, heartbeat="5s")
    load_busybox(hosts)
    load_web(hosts, {"1": {}, "2": {}})
    return hosts


@pytest.fixture(scope="module")
def manager(swarm: Cluster) -> Host:
    """Provide the first manager, with two revisions of a stack and 30 tasks that find no node."""
    host = swarm[0]
    access.apply_policy(host, POLICY)
    (shell.home(host) / "shop.yml").write_text(STACK)
    deploy_stack(host, "classic")
    deploy_stack(host, "express")
    host.docker("volume", "create", "invoices")
    host.docker("secret", "create", "api-key", "-", stdin=b"key")
    flags = ("--replicas=30", "--secret=api-key", "--constraint=node.labels.gpu==yes")
    create_service(host, "unplaced", *flags, *SLEEPER)
    return host


def deploy_stack(host: Host, flow: str) -> None:
    shell.run(host, f"FLOW={flow} skep stack deploy --resolve-image never -c shop.yml shop")


@pytest.fixture(scope="module")
def browser(manager: Host, laptop: Host) -> Iterator[Browser]:
    with launch_chromium(host_netns(laptop)) as chromium:
        yield chromium


@pytest.fixture(scope="module")
def one_time_address(manager: Host, laptop: Host) -> Iterator[str]:
    command = example("watch-a-cluster.md", "open").strip()
    with shell.start(
        laptop, f"exec {command} -H {manager.url} --no-open 2> dashboard.log"
    ) as process:
        yield process.stdout.readline().strip()
        process.terminate()


@pytest.fixture(scope="module")
def session(browser: Browser, one_time_address: str) -> tuple[str, Any]:
    base_url = one_time_address.partition("#")[0]
    with open_tab(browser, base_url) as tab:
        tab.goto(one_time_address)
        expect(tab.get_by_role("heading", name="Overview")).to_be_visible()
        assert (tab.url, tab.evaluate("document.cookie")) == (base_url, "")
        return base_url, tab.context.storage_state()


@pytest.fixture
def page(browser: Browser, session: tuple[str, Any]) -> Iterator[Page]:
    """Provide root's tab of `skep dashboard`."""
    with open_tab(browser, *session) as tab:
        yield tab


@pytest.fixture
def log_in(browser: Browser, swarm: Cluster) -> Iterator[Callable[..., Page]]:
    """Provide a function that creates a user, and logs in at the second manager's dashboard."""
    host = swarm[1]
    with ExitStack() as tabs:

        def log_in_as(name: str, groups: list[str], address: str) -> Page:
            user = {"Name": name, "Groups": groups}
            access.call_as_root(host, "POST", "/cluster/access/users", user)
            base_url = f"https://{host.address}:{access.TLS_PORT}/dashboard/"
            tab = tabs.enter_context(open_tab(browser, base_url))
            tab.goto(address)
            tab.get_by_label("Token").fill(access.create_token(host, name, is_one_time=True))
            button(tab, "Log in").click()
            expect(tab.get_by_role("banner")).to_contain_text(name)
            return tab

        yield log_in_as


def write_to_log(manager: Host, text: str) -> None:
    manager.docker("exec", "shop_orders.1", "sh", "-c", f"printf '{text}\\n' > /proc/1/fd/1")


@pytest.mark.parametrize("address", PAGES)
def test_page_is_accessible_in_both_themes_and_on_a_phone(page: Page, address: str) -> None:
    page.goto(address)
    expect(page.get_by_role("main")).to_contain_text(PAGES[address])

    assert find_layout_faults(page, address) == []


@pytest.mark.usefixtures("session")
def test_used_address_logs_nobody_in(browser: Browser, one_time_address: str) -> None:
    with open_tab(browser, one_time_address) as tab:
        tab.goto(one_time_address)

        expect(tab.get_by_role("heading")).to_have_text("Log in to Skep")
        expect(tab.get_by_role("alert")).to_be_visible()


def test_canary_is_watched_promoted_once_and_aborted(page: Page, manager: Host) -> None:
    page.goto("./")
    shell.run(
        manager,
        "docker service create --name web --replicas 2 -p 8080:80 --label skep.http.port=80 "
        "--label skep.rollout.strategy=canary "
        "--label skep.rollout.steps=25:pause,50:pause,100 web:1\n"
        "docker service update -d --image web:2 web",
    )
    expect(card(page, "What is changing")).to_contain_text("rollout paused")
    link(card(page, "What is changing"), "web").click()
    step = page.locator("[aria-current=step]")
    expect(step).to_have_text("25%Waits to be promoted")
    wait_until_routed(host_netns(manager), manager.address, 8080, "2")
    connection = Connection(host_netns(manager), manager.address, 8080)
    with steady_requests(connection, pause_s=0.02):
        expect(card(page, "Canary's share")).to_contain_text(re.compile(r"25%Measured 2\d"))
        expect(card(page, "Latency")).to_contain_text(re.compile(r"Canary p50 [\d.]+ ms"))
        expect(card(page, "Checks")).to_contain_text(re.compile(r"0 of [1-9]\d* requests"))
    assert find_layout_faults(page, "rollout") == []

    colleague = page.context.new_page()
    colleague.goto(page.url)
    for tab in (colleague, page):
        button(tab, "Promote to 50%").click()
    confirm(page, "Promote to 50%", "skep rollout promote web --revision 2 --step 1")
    expect(step).to_have_text("50%Waits to be promoted")
    button(colleague.get_by_role("dialog"), "Promote to 50%").click()
    expect(colleague.get_by_role("dialog")).to_contain_text("is at step 2, not 1")

    button(page, "Abort").click()
    assert manager.get("/services/web/rollout")["State"] == "paused"
    confirm(page, "Abort", "skep rollout abort web")
    expect(step).to_have_text("50%Aborted")
    expect(card(page, "Past rollouts")).to_contain_text("aborted by hand")
    assert manager.get("/services/web/rollout")["State"] == "aborted"

    link(page, "Revisions").click()
    expect(rows(page, "Revision 2")).to_contain_text("aborted")
    button(rows(page, "Revision 2"), "Roll back").click()
    expect(page.get_by_role("dialog")).to_contain_text("The rollout of this revision was aborted.")


def test_open_dialog_does_not_promote_after_a_failure(log_in, manager: Host) -> None:
    settings = ("strategy=canary", "steps=50:pause,100", "on-fail=pause")
    labels = [f"--label=skep.rollout.{setting}" for setting in settings]
    create_service(manager, "cart", "--constraint=node.hostname==host0", *labels, *SLEEPER)
    wait_for_tasks(manager, "cart", 1)
    manager.docker("service", "update", "-d", "--container-label-add=side=new", "cart")
    page = log_in("otto", ["operators"], "services/cart/rollout")
    dialog = page.get_by_role("dialog")
    button(page, "Promote to 100%").click()

    manager.docker("kill", manager.docker("ps", "-qf", "label=side=new").stdout.strip())
    expect(page.locator(".page-header")).to_contain_text("rollout halted")
    expect(card(page, "Progress").locator("a[href*='cart/logs?task=']")).to_have_count(1)
    button(dialog, "Promote to 100%").click()

    expect(dialog).to_contain_text("has changed since you looked at it")
    assert manager.get("/services/cart/rollout")["Step"] == 1
    button(dialog, "Cancel").click()
    button(page, "Abort").click()
    confirm(page, "Abort", "skep rollout abort cart")
    expect(page.locator("[aria-current=step]")).to_contain_text("Aborted")
    expect(card(page, "Checks")).not_to_contain_text("pending")
    expect(button(page, "Retry")).to_have_count(0)  # it needs the right to update the service


def test_logs_are_merged_followed_searched_and_shown_as_text(page: Page, manager: Host) -> None:
    page.goto("services/shop_orders/logs")
    lines = card(page, "Lines")
    for slot in (1, 2):
        expect(lines).to_contain_text(re.compile(rf"orders\.{slot}\S+ order {re.escape(MARKUP)}"))

    write_to_log(manager, r"\033[31mRefund (1)\033[0m\a")
    expect(lines).to_contain_text("Refund")
    page.get_by_label("Search logs").fill("refund (")

    expect(lines.locator("samp")).to_have_text([r"Refund (1)\u0007"])
    expect(lines.locator("mark")).to_have_text("Refund (")


def test_terminal_runs_a_shell_in_a_task_of_another_node(page: Page, manager: Host) -> None:
    page.goto("services/shop_orders")
    link(page, "Terminal of shop_orders.2").click()
    held = []
    page.route("**/exec", lambda route: held.append(route))  # noqa: PLW0108 - no built-ins
    with page.expect_request("**/exec"):
        button(page, "Connect").click()
    page.keyboard.type("echo early-$((1+1))\n")
    expect(card(page, "Terminal")).to_contain_text("Connecting")
    held[0].continue_()
    screen = page.locator(".xterm-rows")
    expect(screen).to_contain_text("early-2")

    page.keyboard.type("echo $((6*7)) > /typed; printf '\\033[38;2;255;170;0m%s\\n' `cat typed`\n")
    expect(screen.get_by_text("42", exact=True)).to_have_css("color", "rgb(255, 170, 0)")
    assert find_layout_faults(page, "terminal") == []
    page.keyboard.type("exit 3\n")

    expect(card(page, "Terminal")).to_contain_text("The command exited with 3.")
    assert manager.docker("exec", "shop_orders.2", "cat", "/typed").stdout == "42\n"
    page.keyboard.press("Shift+Tab")
    expect(button(page, "Connect")).to_be_focused()
    link(page, "Details").click()
    assert find_layout_faults(page, "task") == []


def test_secret_is_rotated_and_rolled_back(page: Page, manager: Host, tmp_path: Path) -> None:
    manager.docker("secret", "create", "password", "-", stdin=b"first")
    create_service(manager, "db", "--secret=password", *SLEEPER)
    page.goto("secrets/password")

    def read_in_task(version: int) -> bytes:
        tasks = rows(card(page, "Tasks and their versions"), "db.1")
        expect(tasks).to_have_text([re.compile(f"runningv{version}")])
        dump = manager.docker("exec", "db.1", "od", "-An", "-tx1", "/run/secrets/password")
        return bytes.fromhex(dump.stdout)

    assert read_in_task(1) == b"first"
    button(page, "Rotate").click()
    page.get_by_label("New value").fill("sésame\nouvre-toi ")
    assert find_layout_faults(page, "rotate") == []
    button(page, "Review").click()
    expect(page.get_by_role("dialog")).to_contain_text("db: replaces 1 task")
    confirm(page, "Rotate", "skep secret rotate password -")
    assert read_in_task(2) == "sésame\nouvre-toi ".encode()
    assert "sésame" not in page.content()

    (tmp_path / "my key").write_bytes(b"\xef\xbb\xbf\xff\x00\r\n")
    button(page, "Rotate").click()
    page.get_by_label("Or upload a file").set_input_files(tmp_path / "my key")
    button(page, "Review").click()
    confirm(page, "Rotate", "skep secret rotate password 'my key'")
    assert read_in_task(3) == b"\xef\xbb\xbf\xff\x00\r\n"

    button(rows(card(page, "Versions"), "v1"), "Roll back").click()
    confirm(page, "Roll back", "skep secret rollback password --to 1")
    assert read_in_task(4) == b"first"


def test_scaling_by_keyboard_changes_only_the_replicas(page: Page, manager: Host) -> None:
    create_service(manager, "queue", "--replicas=0", f"--ulimit=fsize={2**63 - 1}", *SLEEPER)
    spec = manager.get("/services/queue")["Spec"]
    page.goto("services/queue")
    expect(button(page, "Scale")).to_be_visible()

    for key in ("Tab", "Tab", "Enter", "ArrowUp", "Enter"):
        page.keyboard.press(key)

    expect(rows(page, "queue.1")).to_contain_text("running")
    expect(button(page, "Scale")).to_be_focused()
    mode = {"Replicated": {"Replicas": 1}}
    assert manager.get("/services/queue")["Spec"] == {**spec, "Mode": mode}


def test_restart_adds_a_revision_whose_diff_can_be_rolled_back(page: Page, manager: Host) -> None:
    create_service(manager, "cache", "--replicas=0", *SLEEPER)
    page.goto("services/cache/revisions")

    button(page, "Restart").click()
    confirm(page, "Restart", "docker service update --force cache")
    diff = card(page, "Changes from revision 1 to 2")
    expect(diff.locator("dt, del, ins")).to_have_text(["ForceUpdate", "0", "1"])
    button(rows(page, "Revision 1"), "Roll back").click()
    confirm(page, "Roll back", "skep service rollback cache --to 1")

    assert manager.get("/services/cache")["Spec"]["TaskTemplate"]["ForceUpdate"] == 0


def test_address_keeps_the_search_and_the_page_of_a_list(page: Page) -> None:
    page.goto("tasks")
    page.get_by_label("Search tasks").fill("unplaced")
    expect(page.get_by_role("main")).to_contain_text("25 of 30")
    button(page, "Next").click()

    page.reload()

    names = [f"unplaced.{slot}" for slot in range(26, 31)]
    expect(page.locator("td:first-child")).to_have_text(names)


def test_more_tabs_than_http_connections_each_have_one_stream(page: Page, manager: Host) -> None:
    tabs, sockets = [page.context.new_page() for _ in range(7)], []
    for tab in tabs:
        tab.on("websocket", lambda socket: sockets.append(socket))  # noqa: PLW0108 - no built-ins
        tab.goto("events?type=config")
        expect(tab.get_by_role("banner")).to_contain_text("live")

    manager.docker("config", "create", "motd", "-", stdin=b"hello")

    for tab in tabs:
        expect(rows(tab, "motd")).to_have_count(1)
    assert sum(not socket.is_closed() for socket in sockets) == len(tabs)


def test_node_is_drained_and_activated(page: Page, manager: Host) -> None:
    mount, pin = "--mount=src=rows,dst=/rows", "--constraint=node.hostname==host1"
    create_service(manager, "store", mount, pin, *SLEEPER)
    wait_for_tasks(manager, "store", 1)
    page.goto("services/store")
    expect(card(page, "Volumes").get_by_role("row").last).to_contain_text("rows/rowsnonehost1")
    assert find_layout_faults(page, "volumes") == []
    page.goto("nodes/host1")

    button(page, "Drain").click()
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("Service store: store.1 will be down")
    expect(dialog.get_by_role("row").filter(has_text="store.1")).to_contain_text("finds no node")
    assert find_layout_faults(page, "drain") == []
    page.get_by_label("Deadline in minutes").fill("0")
    confirm(page, "Drain", "skep node drain host1 --deadline 0m")
    expect(card(page, "Drain")).to_be_visible()
    assert manager.get("/nodes/host1")["Spec"]["Availability"] == "drain"

    button(page, "Activate").click()
    confirm(page, "Activate", "skep node activate host1")
    assert manager.get("/nodes/host1")["Spec"]["Availability"] == "active"
    manager.docker("service", "rm", "store")


def test_viewer_is_offered_no_action_and_is_refused(log_in, manager: Host) -> None:
    page = log_in("vera", ["viewers"], "services/shop_orders")
    main = page.get_by_role("main")
    expect(rows(page, "shop_orders.1")).to_be_visible()
    offers = re.compile("Scale|Restart|Log of|Logs|Terminal|Secrets|Audit|Roll back|Drain")
    offered = page.get_by_role("link", name=offers).or_(page.get_by_role("button", name=offers))
    expect(offered).to_have_count(0)
    for address in ("services/shop_orders/revisions", "stacks/shop/revisions"):
        page.goto(address)
        expect(page.locator("ins")).to_have_text(["(hidden)"])
        expect(offered).to_have_count(0)
    page.goto("nodes/host2")
    expect(main).to_contain_text("linux")
    expect(offered).to_have_count(0)
    assert manager.get("/cluster/audit?user=vera&result=refused")["Records"] == []

    for address in ("secrets/api-key", "stacks/shop/logs"):
        page.goto(address)
        expect(main).to_contain_text("Not allowed")
    status = page.evaluate("""fetch("/dashboard/api/services/shop_orders/rollout/abort", {
        method: "POST", headers: {"Skep-Session-Key": localStorage["skep.session-key"]},
    }).then((response) => response.status)""")
    assert status == 403

    manager.skep("user", "revoke", "vera")
    expect(button(page, "Log in")).to_be_visible()
    assert find_layout_faults(page, "login") == []


@pytest.fixture
def other_site(laptop: Host) -> Iterator[str]:
    with shell.start(laptop, "exec busybox httpd -f -p 127.0.0.1:8099") as server:
        try:
            shell.run(laptop, "curl -s --noproxy '*' --retry 60 --retry-connrefused 127.0.0.1:8099")
            yield "http://127.0.0.1:8099/"
        finally:
            server.kill()


def test_other_site_can_neither_act_nor_open_a_terminal(
    page: Page, manager: Host, other_site: str
) -> None:
    """A service on another port of the same host is the worst case: it gets the cookie."""
    page.goto("./")
    manager.docker("run", "-d", "--name=idle", "--network=none", "busybox", "sleep", "1d")
    spec = {"Cmd": ["true"], "Tty": True, "AttachStdout": True}
    exec_id = access.call_as_root(manager, "POST", "/containers/idle/exec", spec)["Id"]
    site = page.context.new_page()
    site.goto(other_site)

    outcome = site.evaluate(
        """async ([api, exec]) => {
            const options = {method: "POST", mode: "no-cors", credentials: "include"};
            await fetch(`${api}/nodes/host2/drain`, options).catch(() => {});
            const socket = new WebSocket(`${api}/exec/${exec}/start`, ["skep", "key.guess"]);
            return new Promise((resolve) => {
                socket.onopen = socket.onerror = (event) => resolve(event.type);
            });
        }""",
        [f"{page.url}api", exec_id],
    )

    assert (outcome, manager.get(f"/exec/{exec_id}/json")["Pid"]) == ("error", 0)
    assert manager.get("/nodes/host2")["Spec"]["Availability"] == "active"


def test_deployer_acts_only_in_the_scope_and_is_audited(log_in, page: Page, manager: Host) -> None:
    tab = log_in("dora", ["viewers", "sales"], "stacks/shop/revisions")

    button(rows(tab, "Revision 1"), "Roll back").click()
    confirm(tab, "Roll back", "skep stack rollback shop --to 1")
    expect(rows(tab, "Revision 3")).to_contain_text("deployed")
    link(tab.get_by_role("banner"), "Services").click()
    link(tab, "unplaced").click()
    expect(card(tab, "Tasks")).to_be_visible()
    expect(button(tab, "Scale")).to_have_count(0)
    button(tab, "Log out").click()
    expect(button(tab, "Log in")).to_be_visible()

    page.goto("audit?user=dora")
    expect(rows(page, "StackRollback")).to_have_text(
        [
            re.compile(r"succeeded.*StackRollback(?!Plan)"),
            re.compile(r"succeeded.*StackRollbackPlan"),
        ]
    )
    assert manager.docker("exec", "shop_orders.1", "sh", "-c", "echo $FLOW").stdout == "classic\n"


def test_lost_leader_and_connection_are_reported_and_pages_catch_up(
    log_in, page: Page, swarm: Cluster
) -> None:
    manager, second, worker = swarm
    [task, _] = wait_for_tasks(manager, "shop_orders", 2)
    logs = log_in("olga", ["sales"], f"tasks/{task['ID']}/logs")
    page.goto("services")
    expect(card(logs, "Lines")).to_contain_text("payment timeout")
    expect(rows(page, "shop_orders")).to_be_visible()

    second.crash()
    expect(page.get_by_role("main")).to_contain_text("The cluster has no leader.")
    expect(logs.get_by_role("main")).to_contain_text("The connection is lost.")
    expect(rows(page, "shop_orders")).to_be_visible()
    container = task["Status"]["ContainerStatus"]["ContainerID"]
    worker.docker("exec", container, "sh", "-c", "echo in the outage > /proc/1/fd/1")
    second.start()
    write_with_retry(manager, timeout_s=60)
    create_service(manager, "later", "--replicas=0", *SLEEPER)

    expect(rows(page, "later")).to_be_visible()
    for text in ("in the outage", "payment timeout"):
        expect(logs.locator("samp", has_text=text)).to_have_count(1)
    for tab in (page, logs):
        expect(tab.get_by_role("banner")).to_contain_text("live")
        expect(tab.get_by_role("alert")).to_have_count(0)
