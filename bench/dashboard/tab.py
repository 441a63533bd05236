"""A browser tab that records its streams and long tasks, and times changes of its document."""

from __future__ import annotations

import time
from collections.abc import Callable

from playwright.sync_api import Browser

_TIMEOUT_MS = 60_000

# Counting streams in the page spares this process a copy of each of their messages.
_RECORDER = """
window.recorded = { longestTaskMs: 0, mostStreams: 0 };
new PerformanceObserver((list) => {
  const durations = list.getEntries().map((task) => task.duration);
  recorded.longestTaskMs = Math.max(recorded.longestTaskMs, ...durations);
}).observe({ type: "longtask" });
const sockets = [];
window.WebSocket = class extends WebSocket {
  constructor(...args) {
    super(...args);
    sockets.push(this);
    const open = sockets.filter((socket) => socket.readyState <= WebSocket.OPEN);
    recorded.mostStreams = Math.max(recorded.mostStreams, open.length);
  }
};
window.watchFor = (pattern, timeoutMs) => {
  window.appeared = new Promise((resolve, reject) => {
    const read = () => document.querySelector("main")?.textContent ?? "";
    const observer = new MutationObserver(() => {
      if (!new RegExp(pattern).test(read())) return;
      observer.disconnect();
      resolve(Date.now());
    });
    observer.observe(document, { subtree: true, childList: true, characterData: true });
    setTimeout(() => reject(new Error(`no ${pattern} in: ${read()}`)), timeoutMs);
  });
};
"""
_LOAD_MS = "appeared.then((time) => time - performance.timeOrigin)"
_SUM_BYTES = "performance.getEntries().reduce((sum, entry) => sum + (entry.transferSize ?? 0), 0)"


class Tab:
    """A tab with an empty cache. Patterns are regular expressions for the text of `main`."""

    def __init__(self, browser: Browser) -> None:
        self.page = browser.new_page()
        self.page.set_default_timeout(_TIMEOUT_MS)

    def load(self, address: str, pattern: str) -> tuple[float, int]:
        """Open the first page; return the milliseconds and the bytes until a pattern appears."""
        self.page.add_init_script(f"{_RECORDER}watchFor({pattern!r}, {_TIMEOUT_MS});")
        self.page.goto(address)
        return self.page.evaluate(_LOAD_MS), self.page.evaluate(_SUM_BYTES)

    def reload(self) -> float:
        """Empty the cache, and return the milliseconds until the first page shows again."""
        session = self.page.context.new_cdp_session(self.page)
        session.send("Network.clearBrowserCache")
        session.detach()
        self.page.reload()
        return float(self.page.evaluate(_LOAD_MS))

    def time_change(self, change: Callable[[], object], pattern: str) -> float:
        """Return the milliseconds from the return of `change` until a pattern appears."""
        self.page.evaluate(f"watchFor({pattern!r}, {_TIMEOUT_MS})")
        change()
        acknowledged_ms = time.time() * 1e3
        return max(float(self.page.evaluate("appeared")) - acknowledged_ms, 0)

    def time_click(self, selector: str, pattern: str) -> float:
        """Return the milliseconds from a click until a pattern appears."""
        return self._time_input(selector, "element.click()", pattern)

    def time_search(self, text: str, pattern: str) -> float:
        """Return the milliseconds from entering a search until a pattern appears."""
        script = f"element.value = {text!r}; element.dispatchEvent(new Event('input'))"
        return self._time_input("input[type=search]", script, pattern)

    def _time_input(self, selector: str, script: str, pattern: str) -> float:
        watch = f"watchFor({pattern!r}, {_TIMEOUT_MS}); const start = Date.now()"
        timed = f"async (element) => {{ {watch}; {script}; return await appeared - start; }}"
        return float(self.page.locator(selector).first.evaluate(timed))
