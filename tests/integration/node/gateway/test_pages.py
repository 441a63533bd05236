"""A page's assets come from the side of the rollout that served the page."""

from __future__ import annotations

from collections import Counter

import pytest

from skep.api.types.networking.gateway import RequestField, Side, Split
from skep.api.types.networking.http_options import HttpOptions

NAVIGATION = {"Accept": "text/html,*/*;q=0.8", "Referer": "http://web/"}


class Browser:
    """A client that stores cookies for all ports of the gateway."""

    def __init__(self, harness):
        self.harness, self.cookies = harness, {"first": "1"}

    async def get(self, path, headers=None, key="web"):
        cookie = "; ".join(f"{name}={value}" for name, value in self.cookies.items())
        url, headers = self.harness.url(path, key), {"Cookie": cookie, **(headers or {})}
        async with self.harness.client.get(url, headers=headers) as response:
            self.cookies |= {name: morsel.value for name, morsel in response.cookies.items()}
            return await response.text()

    async def open_page_of(self, task, key="web"):
        while await self.get("/page", NAVIGATION, key) != task:
            pass

    async def list_sources(self, path, headers=None, key="web"):
        return {await self.get(path, headers, key) for _ in range(10)}


async def apply_split(harness, share=50, *, service="web", route=None, **settings):
    settings = {"keeps_assets": True, "salt": "one"} | settings
    split = Split(period="p", share=share, canaries=("new",), **settings)
    await harness.serve("a", "new", service=service, split=split, **route or {})


@pytest.mark.parametrize(
    ("settings", "page_headers"),
    [
        ({}, NAVIGATION),
        ({}, {}),
        ({"matches": (RequestField(name="X-Beta"),)}, NAVIGATION),
        ({"route": {"options": HttpOptions(max_body_bytes=100)}}, NAVIGATION),
    ],
    ids=["browser", "load test", "with a header rule", "with options"],
)
async def test_pages_are_shared_and_assets_follow_their_page(harness, settings, page_headers):
    await apply_split(harness, 20, **settings)
    browser, pages = Browser(harness), Counter()

    for _ in range(100):
        page = await browser.get("/page", page_headers)
        pages[page] += 1
        assert await browser.get("/app.1f3a.js?v=2") == page
        assert await browser.get("/styles", {"Sec-Fetch-Dest": "style"}) == page

    assert pages["new"] == pytest.approx(20, abs=4)
    counts = {row.side: row for row in (await harness.proxy.report()).counts}
    for side, task in ((Side.STABLE, "a"), (Side.CANARY, "new")):
        row = counts[side]
        assert (row.count.requests, row.followers.requests) == (3 * pages[task], 2 * pages[task])


@pytest.mark.parametrize(
    ("path", "headers", "sources"),
    [
        ("/orders", {}, {"a", "new"}),
        ("/page", {"Referer": "http://web/"}, {"a", "new"}),
        ("/page", {"Sec-Fetch-Dest": "empty"}, {"a", "new"}),
        ("/download", NAVIGATION, {"a", "new"}),
        ("/page", NAVIGATION | {"Sec-Fetch-Dest": "iframe"}, {"new"}),
        ("/page", NAVIGATION | {"Sec-Purpose": "prefetch"}, {"new"}),
    ],
)
async def test_only_a_page_changes_the_cookie_and_calls_are_shared(harness, path, headers, sources):
    await apply_split(harness)
    browser = Browser(harness)
    await browser.open_page_of("new")
    cookies = dict(browser.cookies)

    for _ in range(10):
        sources = sources - {await browser.get(path, headers)}
        assert browser.cookies == cookies

    assert sources == set()


async def test_open_page_keeps_its_side_until_that_has_no_traffic(harness):
    await apply_split(harness)
    old, new = Browser(harness), Browser(harness)
    await old.open_page_of("a")
    await new.open_page_of("new")

    async def list_sources(share, **settings):
        await apply_split(harness, share, **settings)
        return [await browser.list_sources("/lazy.js") for browser in (old, new)]

    assert await list_sources(99) == [{"a"}, {"new"}]
    assert await list_sources(100) == [{"new"}, {"new"}]
    assert await list_sources(0) == [{"a"}, {"a"}]
    assert await list_sources(50, salt="next rollout") == [{"a", "new"}, {"a", "new"}]


async def test_services_of_one_host_have_their_own_cookies(harness):
    await apply_split(harness)
    await apply_split(harness, service="blog")
    browser = Browser(harness)

    await browser.open_page_of("new")
    await browser.open_page_of("a", "blog")

    assert await browser.list_sources("/app.js") == {"new"}
    assert await browser.list_sources("/app.js", key="blog") == {"a"}


@pytest.mark.parametrize("settings", [{"share": 0}, {"share": 100}, {"keeps_assets": False}])
async def test_no_cookie_is_set_without_need(harness, settings):
    await apply_split(harness, **settings)
    browser = Browser(harness)

    await browser.get("/page", NAVIGATION)

    assert browser.cookies == {"first": "1"}


@pytest.mark.parametrize(
    "settings",
    [
        {"sticky": RequestField(name="skep-rollout", is_cookie=True), "sets_sticky_cookie": True},
        {"route": {"is_sticky": True}},
    ],
)
async def test_sticky_users_later_requests_count_as_followers(harness, settings):
    await apply_split(harness, keeps_assets=False, **settings)

    for _ in range(4):
        assert len(await Browser(harness).list_sources("/orders")) == 1

    rows = (await harness.proxy.report()).counts
    assert sum(row.count.requests for row in rows) == 40
    assert sum(row.followers.requests for row in rows) == 36
