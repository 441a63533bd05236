"""`python -m bench.gateway.proxy`: compare the gateway's proxy with plain HAProxy and Traefik.

Plain HAProxy runs with the gateway's access log, and without a log. The gateway is also compared
with itself without its log, and without its counts too. All run on loopback, in front of two tasks.
Needs root and wrk.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import os
import re
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import uvloop

from bench.managers.store import Report
from engine.gateway.access_log.writer import AccessLogWriter
from engine.gateway.core.haproxy.access_log import LOG_TARGET, RING
from engine.gateway.core.haproxy.config import CONFIG
from engine.gateway.core.route import ProxyRoute
from engine.gateway.haproxy.process import assemble_config, find_binary, inspect_host
from engine.gateway.haproxy.proxy import HaProxy
from engine.gateway.haproxy.runtime_api import RuntimeApi
from engine.runtime.adapters import pidfd
from engine.settings import Settings
from skep.api.types.networking.gateway import LATENCY_BOUNDS_MS, HostRule, HttpRoute, Split
from skep.process.clock import SystemClock
from tests.integration.cluster.proxies import TRAEFIK
from tests.integration.node.gateway.harness import enter_new_namespace
from tests.support.waiting import wait_until

CASES = ("throughput", "memory", "changes")
_TASKS = {"old": "127.0.1.1", "new": "127.0.1.2"}
_TASK_PORT = 8000
_PLAIN_PORTS = {"steady": 8001, "rollout": 8002, "retries": 8004}
_LOG_PORT_OFFSET = 100
_TRAEFIK_PORT = 8003
_SHARE = 5
_PLAIN = "HAProxy with the same log"
_PLAIN_NO_LOG = "HAProxy without a log"
_NO_RETRIES = "HAProxy without a log and retries"
_NO_LOG = "the gateway without its log"
_NO_COUNTS = "the gateway without counts and log"
_LOG_LINES = re.compile(r"(?m)^(log|log-format|error-log-format|capture|server daemon) .*\n")
_COUNTING_LINES = re.compile(r"(?m)^.*(table started|txn\.own).*\n")

_DEFAULTS = """
defaults
mode http
timeout client 1m
timeout server 1m
timeout connect 2s
http-reuse safe
"""
_TASKS_CONFIG = f"""
global
nbthread 1
maxconn 1000
{_DEFAULTS}
frontend tasks
bind :{_TASK_PORT}
http-request return status 200 content-type text/plain string hello
"""
_BY_HOST = """
acl is_known req.hdr(host),field(1,:) -i steady.test rollout.test retries.test
http-request return status 404 unless is_known
http-request del-header x-forwarded- -m beg
http-request del-header x-real-ip
http-request set-header forwarded 'for=%[src];proto=http;host="%[req.fhdr(host),json]"'
http-request add-header x-forwarded-for %[src]
http-request add-header x-real-ip %[src]
http-request add-header x-forwarded-port 80
http-request add-header x-forwarded-proto http
http-request add-header x-forwarded-host %[req.fhdr(host)]
"""
# The gateway's line without its counters, which the same collector samples and writes.
_PLAIN_LOG = f"""
{LOG_TARGET}
capture request header host len 255
log-format '%f,%ts,%ST %Ta %[date(0,us)] %B - %ci %s - %HM %hr %HPO'
"""


@dataclass(frozen=True)
class Contender:
    """A proxy, and the port and host name at which it serves one case."""

    pid: int
    port: int
    host: str


def _route(name: str, share: int | None = None, *, repeats: bool = False) -> ProxyRoute:
    split = None if share is None else Split(period=f"p{share}", share=share, canaries=("new",))
    hosts = (HostRule(name=f"{name}.test"),)
    http = HttpRoute(port=_TASK_PORT, hosts=hosts, split=split, repeats_requests=repeats)
    return ProxyRoute(service_id=name, http=http, tasks=_TASKS, addresses=("127.0.0.1",))


def _plain_config(directory: Path, *, has_log: bool) -> str:
    """Return an equivalent hand-written configuration, with counters for the rollout."""
    buckets = directory / "buckets.map"
    buckets.write_text("".join(f":{bound * 1000} {bound}\n" for bound in LATENCY_BOUNDS_MS))
    old, new = (f"server {name} {address}:{_TASK_PORT}" for name, address in _TASKS.items())
    rules, offset = (_BY_HOST + _PLAIN_LOG, _LOG_PORT_OFFSET) if has_log else (_BY_HOST, 0)
    return f"""
global
nbthread {inspect_host().threads}
maxconn 1000
{RING if has_log else ""}
{_DEFAULTS}
frontend steady
bind :{offset + _PLAIN_PORTS["steady"]}
{rules}
default_backend both
listen retries
bind :{offset + _PLAIN_PORTS["retries"]}
{rules}
retries 1
option redispatch 1
retry-on conn-failure empty-response
http-request disable-l7-retry unless {{ method GET HEAD OPTIONS DELETE PUT }}
{old}
{new}
frontend rollout
bind :{offset + _PLAIN_PORTS["rollout"]}
{rules}
stick-table type string len 64 size 10k store conn_cnt
http-request set-var(txn.start) date(0,us)
http-response set-var(txn.bucket) date(0,us),sub(txn.start),map_int({buckets},0)
http-response set-var(txn.status) status
http-response track-sc0 be_name,concat(/,txn.bucket),concat(/,txn.status)
use_backend new if {{ rand(100) lt {_SHARE} }}
default_backend old
backend both
{old}
{new}
backend old
{old}
backend new
{new}
"""


def _traefik_config() -> str:
    old, new = ({"url": f"http://{address}:{_TASK_PORT}"} for address in _TASKS.values())
    weights = [{"name": "old", "weight": 100 - _SHARE}, {"name": "new", "weight": _SHARE}]
    services = {
        "steady": {"loadBalancer": {"servers": [old, new]}},
        "retries": {"loadBalancer": {"servers": [old, new]}},
        "old": {"loadBalancer": {"servers": [old]}},
        "new": {"loadBalancer": {"servers": [new]}},
        "rollout": {"weighted": {"services": weights}},
    }
    routers = {name: {"rule": f"Host(`{name}.test`)", "service": name} for name in _PLAIN_PORTS}
    return json.dumps({"http": {"routers": routers, "services": services}})


@contextmanager
def _run_server(port: int, *command: str | Path, cwd: Path | None = None) -> Iterator[int]:
    """Run a server, and yield its pid once it answers on the port."""

    def is_ready() -> bool:
        with suppress(OSError), socket.create_connection(("127.0.0.1", port)) as connection:
            connection.sendall(b"GET / HTTP/1.0\r\nHost: steady.test\r\n\r\n")
            return b" 200 " in connection.recv(100)
        return False

    # The kernel divides CPU time among sessions (autogroup), and the gateway's proxy has its own.
    with subprocess.Popen(
        command, cwd=cwd, stdout=subprocess.DEVNULL, start_new_session=True
    ) as server:
        try:
            wait_until(is_ready, f"an answer of {command[0]}")
            yield server.pid
        finally:
            server.kill()


def _start_haproxy(stack: ExitStack, path: Path, config: str, port: int) -> int:
    path.write_text(config)
    return stack.enter_context(_run_server(port, find_binary(), "-db", "-f", path))


def _start_plain(stack: ExitStack, directory: Path, *, has_log: bool) -> int:
    port = _PLAIN_PORTS["steady"] + _LOG_PORT_OFFSET * has_log
    config = _plain_config(directory, has_log=has_log)
    return _start_haproxy(stack, directory / f"plain-{port}.cfg", config, port)


def _start_traefik(stack: ExitStack, directory: Path) -> int:
    (directory / "traefik.yml").write_text(_traefik_config())
    server = _run_server(
        _TRAEFIK_PORT,
        shutil.which("traefik") or TRAEFIK,
        "--global.checkNewVersion=false",
        "--global.sendAnonymousUsage=false",
        f"--entrypoints.web.address=:{_TRAEFIK_PORT}",
        f"--providers.file.filename={directory / 'traefik.yml'}",
    )
    return stack.enter_context(server)


def _remove_log(config: str) -> str:
    return _LOG_LINES.sub("", config)


def _remove_counts_and_log(config: str) -> str:
    """Remove the access log, and skip the rules that count requests outside a rollout."""
    start = "http-request set-var(txn.start) date(0,us)\n"
    config = _COUNTING_LINES.sub("", _remove_log(config)).replace(start, "")
    for rule, new_rule in (
        ("http-request set-var(txn.limit) ", start),
        ("http-response set-var-fmt(txn.answer) ", "http-response allow unless { sc1_tracked }\n"),
    ):
        if rule not in config:
            raise RuntimeError(f"the gateway no longer has the rule `{rule}`")
        config = config.replace(rule, new_rule + rule)
    return config


def _start_gateway_copy(stack: ExitStack, directory: Path, edit: Callable[[str], str]) -> int:
    """Start a copy of the gateway's proxy with an edited configuration.

    It needs the same ports, so it gets a network namespace and tasks of its own.
    """
    copy = directory / edit.__name__
    assemble_config(directory / "proxy")
    shutil.copytree(directory / "proxy", copy, ignore=shutil.ignore_patterns("*.sock"))
    (copy / CONFIG).write_text(edit((copy / CONFIG).read_text()))
    with enter_new_namespace(copy / "own-namespace"):
        _start_haproxy(stack, directory / "tasks.cfg", _TASKS_CONFIG, _TASK_PORT)
        command = find_binary(), "-q", "-dMglobal", "-db", "-f", CONFIG, "-f", "slots.cfg"
        return stack.enter_context(_run_server(80, *command, cwd=copy))


def _cpu_s(pid: int) -> float:
    threads = Path(f"/proc/{pid}/task").glob("*/schedstat")
    return sum(int(path.read_text().split()[0]) for path in threads) / 1e9


def _load(contender: Contender, seconds: int) -> tuple[float, float]:
    """Return requests per second, and the proxy's CPU microseconds per request.

    The time includes that of this process, which writes the access logs as a daemon does.
    """
    before_s = _cpu_s(contender.pid) + time.process_time()
    url, host = f"http://127.0.0.1:{contender.port}/", f"Host: {contender.host}"
    output = subprocess.check_output(
        [
            "nsenter",
            f"--net=/proc/{contender.pid}/ns/net",
            "wrk",
            "-t1",
            "-c32",
            f"-d{seconds}",
            "-H",
            host,
            url,
        ]
    )
    if b"Non-2xx" in output or b"Socket errors" in output:
        raise RuntimeError(output.decode())
    requests = int(re.findall(rb"(\d+) requests in", output)[0])
    time.sleep(0.6)  # the collector's longest pause ends before the next proxy's turn
    cpu_s = _cpu_s(contender.pid) + time.process_time() - before_s
    return requests / seconds, 1e6 * cpu_s / requests


def measure_throughput(
    report: Report, case: str, contenders: dict[str, Contender], rounds: int
) -> None:
    """Load the proxies in turn, and compare them within each round."""
    runs = [{name: _load(proxy, 2) for name, proxy in contenders.items()} for _ in range(rounds)]

    def compare(name: str, other: str) -> tuple[str, float]:
        percent = statistics.median(100 * run[name][0] / run[other][0] for run in runs)
        return f"{case}: {name} against {other}", percent

    rates = {name: statistics.median(run[name][0] for run in runs) for name in contenders}
    for name, rate in rates.items():
        report.add_info(f"{case}: {name}", rate, "requests/s")
        cpu_us = statistics.median(run[name][1] for run in runs)
        report.add_info(f"{case}: {name}, CPU time", cpu_us, "µs/request")
    for name in ("route port", "host name"):
        for other, target in ((_PLAIN, 80), ("Traefik", 200)):
            report.add(*compare(name, other), "%", target, least=True)
        report.add_info(*compare(name, _PLAIN_NO_LOG), "%")
        if _NO_RETRIES in contenders:
            report.add_info(*compare(name, _NO_RETRIES), "%")
    report.add(*compare("host name", _NO_LOG), "%", 90, least=True)
    report.add_info(*compare("host name", _NO_COUNTS), "%")


def _memory_mb(pid: int, kind: str) -> float:
    text = Path(f"/proc/{pid}/smaps_rollup").read_text()
    return int(re.findall(rf"{kind}: +(\d+)", text)[0]) / 1024


async def measure_memory(report: Report, proxy: HaProxy, api: RuntimeApi) -> None:
    """Measure worker, master and shell loop with 100 routes of two tasks."""
    await proxy.apply({f"s{n}": _route(f"s{n}") for n in range(100)}, replace_all=True)
    (worker,) = await api.list_worker_pids()
    master = pidfd.parent(worker)
    total_mb = sum(_memory_mb(pid, "Pss") for pid in (worker, master, pidfd.parent(master)))
    report.add_info("100 routes: worker, resident", _memory_mb(worker, "Rss"), "MB")
    report.add("100 routes: all processes, proportional", total_mb, "MB", 30, least=False)


async def measure_changes(report: Report, proxy: HaProxy) -> None:
    """Compare the time to change a canary share with 10 and with 1,000 routes."""
    medians_ms = []
    for count in (10, 1000):
        start_s = time.perf_counter()
        await proxy.apply({f"s{n}": _route(f"s{n}") for n in range(count)}, replace_all=True)
        report.add_info(f"{count:,} routes at once", 1000 * (time.perf_counter() - start_s), "ms")
        await asyncio.sleep(count / 200)  # the probes of the new tasks
        times_ms = []
        for share in range(100):
            start_s = time.perf_counter()
            await proxy.apply({"s0": _route("s0", share)})
            times_ms.append(1000 * (time.perf_counter() - start_s))
        medians_ms.append(statistics.median(times_ms))
        report.add_info(f"a change among {count:,} routes", medians_ms[-1], "ms")
    report.add(
        "a change: 1,000 routes against 10", medians_ms[1] / medians_ms[0], "times", 2, least=False
    )


async def _measure(report: Report, directory: Path, cases: list[str], rounds: int) -> None:
    access_log = AccessLogWriter(directory / "log", Settings().gateway_log_size)
    proxy = HaProxy(directory / "proxy", SystemClock(), access_log)
    api = RuntimeApi(directory / "proxy")
    with ExitStack() as stack:
        _start_haproxy(stack, directory / "tasks.cfg", _TASKS_CONFIG, _TASK_PORT)
        try:
            await proxy.start(str(directory / "namespace"))
            if "memory" in cases:
                await measure_memory(report, proxy, api)
            if "throughput" in cases:
                await proxy.apply(
                    {
                        "steady": _route("steady"),
                        "rollout": _route("rollout", _SHARE),
                        "retries": _route("retries", repeats=True),
                    }
                )
                (worker,) = await api.list_worker_pids()
                plain = _start_plain(stack, directory, has_log=False)
                plain_with_log = _start_plain(stack, directory, has_log=True)
                traefik = _start_traefik(stack, directory)
                without_log = _start_gateway_copy(stack, directory, _remove_log)
                without_counts = _start_gateway_copy(stack, directory, _remove_counts_and_log)
                for case, port in _PLAIN_PORTS.items():
                    host = f"{case}.test"
                    contenders = {
                        "route port": Contender(worker, proxy.get_route_port(case), host),
                        "Traefik": Contender(traefik, _TRAEFIK_PORT, host),
                        _PLAIN: Contender(plain_with_log, port + _LOG_PORT_OFFSET, host),
                        "host name": Contender(worker, 80, host),
                        _NO_LOG: Contender(without_log, 80, host),
                        _NO_COUNTS: Contender(without_counts, 80, host),
                        _PLAIN_NO_LOG: Contender(plain, port, host),
                    }
                    if case == "retries":
                        contenders[_NO_RETRIES] = Contender(
                            plain, _PLAIN_PORTS["steady"], "steady.test"
                        )
                    await asyncio.to_thread(measure_throughput, report, case, contenders, rounds)
            if "changes" in cases:
                await measure_changes(report, proxy)
        finally:
            await proxy.stop()


def main() -> int:
    """Run the cases; return 1 if a target is missed."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--case", action="append", choices=CASES, help="default: all")
    parser.add_argument("--rounds", type=int, default=5, help="of two seconds for each proxy")
    arguments, report = parser.parse_args(), Report()
    if os.geteuid() != 0:
        parser.error("needs root")
    with tempfile.TemporaryDirectory() as name, enter_new_namespace(Path(name, "namespace")):
        uvloop.run(_measure(report, Path(name), arguments.case or list(CASES), arguments.rounds))
    return int(report.missed > 0)


if __name__ == "__main__":
    sys.exit(main())
