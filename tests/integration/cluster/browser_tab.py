"""Use the dashboard in a browser's tab, by the roles and names that a screen reader reports."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from playwright.sync_api import Browser, Locator, Page, expect

from tests.support.waiting import TIMEOUT_SCALE

AXE = Path(__file__).parents[3] / "skep/dashboard/web/node_modules/axe-core/axe.min.js"

_TIMEOUT_MS = 60_000 * TIMEOUT_SCALE
_VIEWS = {"light": ("light", 1360), "dark": ("dark", 1360), "phone": ("light", 360)}
_REPORT_VIOLATIONS = """
addEventListener("securitypolicyviolation", (event) => reportError(Error(event.violatedDirective)))
"""
_RUN_AXE = """async (options) => {
  const { violations } = await axe.run({ resultTypes: ["violations"], ...options });
  return violations.flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html}`));
}"""


@contextmanager
def open_tab(browser: Browser, base_url: str, storage: Any = None) -> Iterator[Page]:
    """Open a tab. It must throw no error, break no content policy, and call no other host."""
    expect.set_options(timeout=_TIMEOUT_MS)
    with browser.new_context(
        base_url=base_url, storage_state=storage, ignore_https_errors=True, reduced_motion="reduce"
    ) as context:
        context.set_default_timeout(_TIMEOUT_MS)
        page, errors, hosts = context.new_page(), [], set()
        page.add_init_script(_REPORT_VIOLATIONS)
        page.on("pageerror", lambda error: errors.append(error.stack))
        page.on("request", lambda request: hosts.add(urlsplit(request.url).netloc))
        yield page
        assert errors == []
        assert hosts <= {urlsplit(base_url).netloc}


def button(scope: Page | Locator, name: str) -> Locator:
    return scope.get_by_role("button", name=name, exact=True)


def link(scope: Page | Locator, name: str) -> Locator:
    return scope.get_by_role("link", name=name, exact=True)


def card(page: Page, title: str) -> Locator:
    return page.get_by_role("region", name=title, exact=True)


def rows(scope: Page | Locator, text: str) -> Locator:
    return scope.locator("tbody tr", has_text=text)


def confirm(page: Page, label: str, command: str) -> None:
    """Check the command in the open dialog, and confirm the action."""
    dialog = page.get_by_role("dialog")
    expect(dialog.locator(".command")).to_contain_text(command)
    button(dialog, label).click()
    expect(dialog).to_be_hidden()


def find_layout_faults(page: Page, name: str) -> list[str]:
    """Return axe-core's violations, and any sideways scrolling, in both themes and on a phone."""
    expect(page.get_by_label("Loading")).to_have_count(0)
    page.evaluate(AXE.read_text())
    faults = []
    for view, (scheme, width) in _VIEWS.items():
        page.set_viewport_size({"width": width, "height": 800})
        page.emulate_media(color_scheme=scheme)
        expect(page.locator("html")).to_have_css("color-scheme", scheme)
        options = {"runOnly": ["color-contrast"]} if view == "dark" else {}
        faults += [f"{view}: {fault}" for fault in page.evaluate(_RUN_AXE, options)]
        if page.evaluate("document.documentElement.scrollWidth") > width:
            faults.append(f"{view}: the page scrolls sideways")
        if folder := os.environ.get("SKEP_SCREENSHOTS"):
            page.screenshot(path=f"{folder}/{name.replace('/', '-')}-{view}.png", full_page=True)
    page.set_viewport_size({"width": 1360, "height": 800})
    return faults
