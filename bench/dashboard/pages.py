"""`make bench-dashboard`: measure the dashboard in Chromium, while rolling updates replace tasks.

Three real managers serve simulated agents, and `skep dashboard` reaches a follower over TLS.
Prints each result with its target, and exits with 1 if a target is missed.
"""

from __future__ import annotations

import argparse
import random
import statistics
import sys
import time
from functools import partial

from bench.dashboard.cluster import Shop, run_shop, serve_dashboard
from bench.dashboard.tab import Tab
from bench.managers.store import Report
from bench.scale.managers import build_spec
from tests.support.browser import launch_chromium

# Agents and tasks.
SIZES = {"small": (3, 60), "large": (1_000, 20_000)}
_CPU_S = 10  # a multiple of the periods of heartbeats and of the page's polls
_CHANGES = 15
_OVERVIEW = "web0.*CA"  # a finding and a certificate, which come from separate requests


def measure(report: Report, agents: int, tasks: int, services: int) -> None:
    """Measure one tab on a new cluster."""
    print(f"\n{agents:,} agents, {tasks:,} tasks; services: {services}", flush=True)
    with (
        run_shop(agents, tasks, services) as shop,
        serve_dashboard(shop) as address,
        launch_chromium() as browser,
    ):
        tab = Tab(browser)
        _measure_cpu(report, shop, "without a tab")
        shop.replace_tasks()
        elapsed_ms, size_bytes = tab.load(address, _OVERVIEW)
        report.add("first page, compressed", size_bytes / 1e3, "KB", 250, least=False)
        report.add("first page with data, all processes cold", elapsed_ms, "ms", 1000, least=False)
        report.add(
            "first page with data, only the cache cold", tab.reload(), "ms", 1000, least=False
        )
        _measure_cpu(report, shop, "overview open")
        _measure_lists(report, shop, tab)
        _measure_changes(report, shop, tab)
        recorded = tab.page.evaluate("recorded")
        report.add_info("browser's longest task (0: under 50)", recorded["longestTaskMs"], "ms")
        report.add("most streams of the tab", recorded["mostStreams"], "", 1, least=False)
        report.add("agents' sessions lost", shop.fleet.counts.sessions_lost, "", 0, least=False)


def _measure_cpu(report: Report, shop: Shop, title: str) -> None:
    shop.replace_tasks()
    before_s, started = shop.read_cpu_s(), shop.fleet.counts.tasks_started
    time.sleep(_CPU_S)
    percent = (shop.read_cpu_s() - before_s) / _CPU_S * 100
    report.add_info(f"CPU of all managers, {title}", percent, "% of core")
    rate = (shop.fleet.counts.tasks_started - started) / _CPU_S
    report.add_info("  tasks replaced meanwhile", rate, "/s")


def _measure_lists(report: Report, shop: Shop, tab: Tab) -> None:
    def add(name: str, elapsed_ms: float) -> None:
        report.add(name, elapsed_ms, "ms", 1000, least=False)

    shop.replace_tasks()
    add("open the nodes", tab.time_click(_link("nodes"), "All nodes.*node0"))
    last_node, last_task = f"node{shop.fleet.size - 1}", f"web0.{shop.replicas}"
    add("search the nodes", tab.time_search(last_node, f"^(?!.*node0).*{last_node}"))
    add("open the services", tab.time_click(_link("services"), "web0"))
    add("open a service's tasks", tab.time_click(_link("services/web0"), r"web0\.1 "))
    _measure_cpu(report, shop, "service open")
    if shop.replicas > 50:
        add("next page of tasks", tab.time_click("button:text('Next')", r"web0\.30 "))
    add("search the tasks", tab.time_search(last_task, rf"^(?!.*web0\.1 ).*{last_task} "))


def _measure_changes(report: Report, shop: Shop, tab: Tab) -> None:
    """Time changes of a service's image in the list of services, which the updates keep busy."""
    shop.post("/services/create", build_spec("probe", 0))
    tab.time_click(_link("services"), "probe")
    times_ms = []
    for number in range(_CHANGES):
        shop.replace_tasks()
        time.sleep(random.uniform(0, 0.5))  # out of step with the page's requests
        image = f"probe:v{number:02}"
        times_ms.append(tab.time_change(partial(_set_image, shop, image), image))
    report.add("a change shows, median", statistics.median(times_ms), "ms", 500, least=False)
    report.add(f"a change shows, worst of {_CHANGES}", max(times_ms), "ms", 500, least=False)


def _set_image(shop: Shop, image: str) -> None:
    shop.update("probe", lambda spec: spec["TaskTemplate"]["ContainerSpec"].update(Image=image))


def _link(page: str) -> str:
    return f'a[href="/dashboard/{page}"]'


def main() -> int:
    """Measure; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(prog="bench.dashboard.pages", description=__doc__)
    parser.add_argument("--size", choices=SIZES, help="measure only this size")
    parser.add_argument("--services", type=int, default=1, help="divide the tasks among services")
    options = parser.parse_args()
    sizes = [SIZES[options.size]] if options.size else list(SIZES.values())
    if not 1 <= options.services <= sizes[0][1] // 2:
        parser.error("--services must leave each service at least two tasks")
    report = Report()
    for agents, tasks in sizes:
        measure(report, agents, tasks, options.services)
    return int(report.missed > 0)


if __name__ == "__main__":
    sys.exit(main())
