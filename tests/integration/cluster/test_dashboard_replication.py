"""The dashboard's view of a replication group, and of a standby copy."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import expect

from skep.api.types.auth.access import AccessPolicy, Grant
from tests.integration.cluster import access
from tests.integration.cluster.browser_tab import button, card, open_tab, rows
from tests.integration.cluster.gateway import host_netns
from tests.integration.cluster.hosts import hosts_on_a_lan
from tests.integration.cluster.replication import create_group, set_role
from tests.integration.cluster.services import create_service, load_busybox
from tests.integration.cluster.swarm import create_swarm
from tests.support.browser import CHROMIUM, launch_chromium

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not CHROMIUM, reason="needs chromium"),
    pytest.mark.timeout(400),
]


@pytest.fixture
def hosts():
    """Provide a swarm of three, and a host for the browser."""
    with hosts_on_a_lan(4) as hosts:
        manager = hosts[0]
        access.add_tls_ports([manager])
        manager.flags = (*manager.flags, "--dashboard")
        create_swarm(hosts[:3], managers=1, heartbeat="2s")
        load_busybox(hosts[:3])
        access.apply_policy(
            manager, AccessPolicy(Grants=[Grant(User="ada", Role="admin", Scope="*")])
        )
        access.call_as_root(manager, "POST", "/cluster/access/users", {"Name": "ada"})
        yield hosts


@pytest.fixture
def page(hosts):
    base_url = f"https://{hosts[0].address}:{access.TLS_PORT}/dashboard/"
    with launch_chromium(host_netns(hosts[3])) as browser, open_tab(browser, base_url) as tab:
        tab.goto("./")
        tab.get_by_label("Token").fill(access.create_token(hosts[0], "ada", is_one_time=True))
        button(tab, "Log in").click()
        expect(tab.get_by_role("banner")).to_contain_text("ada")
        yield tab


def test_pages_show_roles_lag_and_the_age_of_a_standby_copy(hosts, page) -> None:
    mount = (
        "--mount=src=uploads,dst=/data,volume-label=skep.standby=5s,volume-label=skep.volume=shared"
    )
    create_service(hosts[0], "web", mount, "--label=skep.stateful=true", "busybox", "sleep", "1d")
    tasks = create_group(hosts[0], "db")

    page.goto("services/db")
    members = card(page, "Members")
    expect(members.locator(".badge")).to_have_text(["primary", "synced standby", "synced standby"])
    expect(rows(members, "db.2")).to_contain_text(re.compile(r"0\s?B"))
    set_role(tasks[2], "standby")
    set_role(tasks[3], "standby")
    expect(rows(members, "db.3")).to_contain_text("not synced")
    expect(card(page, "What is wrong")).to_contain_text("No standby is synced")

    page.goto("volumes")
    expect(rows(page, "uploads").locator("time")).to_have_count(1)
