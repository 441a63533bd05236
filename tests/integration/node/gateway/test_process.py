"""The proxy's processes: adoption, crashes and reloads."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import socket
from pathlib import Path

import pytest
from aiohttp import ClientError

from engine.gateway.access_log.writer import AccessLogWriter
from engine.gateway.core.haproxy.slots import INITIAL_POOL_SIZE
from engine.gateway.haproxy import process
from engine.gateway.haproxy.launcher import wait_for_exit
from engine.gateway.haproxy.proxy import HaProxy
from engine.gateway.haproxy.runtime_api import RuntimeApi
from engine.runtime.adapters import pidfd
from skep.api.errors import Internal, Unsupported
from skep.api.types.networking.gateway import HostRule, Split
from skep.process.clock import SystemClock
from tests.integration.node.gateway.harness import GATEWAY, GatewayHarness, raw_request, steady_load
from tests.integration.node.gateway.tls import (
    new_certificate,
    served_certificate,
    without_verification,
)
from tests.support.waiting import until

HALF = Split(period="p", share=50, canaries=("new",))


async def worker_pid(harness: GatewayHarness) -> int:
    (pid,) = await harness.api.list_worker_pids()
    return pid


async def wait_until_replaced(harness: GatewayHarness, pid: int) -> None:
    async def is_replaced() -> bool:
        with contextlib.suppress(OSError, ClientError):
            return await harness.api.list_worker_pids() - {pid} != set() and bool(
                await harness.get()
            )
        return False

    await until(is_replaced)


async def test_worker_is_unprivileged_and_in_its_own_session_in_the_namespace(
    harness: GatewayHarness,
) -> None:
    pid = await worker_pid(harness)

    assert "Uid:\t65534\t65534" in await asyncio.to_thread(Path(f"/proc/{pid}/status").read_text)
    assert os.getsid(pid) != os.getsid(0)
    assert os.stat(f"/proc/{pid}/ns/net").st_ino == harness.namespace.stat().st_ino


async def test_new_daemon_adopts_the_proxy_without_a_lost_request(harness: GatewayHarness) -> None:
    routes = {
        "old": harness.route("b", service="old"),
        "web": harness.route("a", "new", split=HALF),
    }
    await harness.proxy.apply(routes)
    port, instance = harness.proxy.get_route_port("web"), (await harness.proxy.report()).instance

    async with steady_load(harness) as answers:
        await harness.restart_daemon()
        assert await harness.get(key="old") == "b"
        await harness.proxy.apply({"web": routes["web"]}, replace_all=True)

    report = await harness.proxy.report()
    assert answers.keys() == {"a", "new"}
    assert (harness.proxy.get_route_port("web"), harness.proxy.get_route_port("old")) == (port, 0)
    assert report.instance == instance
    assert sum(row.count.requests for row in report.counts) == answers.total()


@pytest.mark.slow
async def test_hung_worker_is_replaced_with_its_routes(harness: GatewayHarness) -> None:
    await harness.serve("a")
    pid = await worker_pid(harness)

    os.kill(pid, signal.SIGSTOP)

    assert await wait_for_exit(pid, 60)
    await wait_until_replaced(harness, pid)
    assert await harness.get() == "a"


async def test_killed_worker_and_master_restart_without_a_daemon(harness: GatewayHarness) -> None:
    certificate = new_certificate("shop.test")
    await harness.serve("a", "new", split=HALF, certificates=(certificate,))
    await harness.proxy.detach()

    for is_master in (False, True):
        pid = await worker_pid(harness)
        os.kill(pidfd.parent(pid) if is_master else pid, signal.SIGKILL)
        await wait_until_replaced(harness, pid)

        assert (await harness.count_responses(40))["new"] == pytest.approx(20, abs=2)
        assert await served_certificate("shop.test") in certificate.pem


async def test_daemon_restarts_the_killed_process_group_with_new_counts(
    harness: GatewayHarness,
) -> None:
    await harness.serve("a")
    pid, instance = await worker_pid(harness), (await harness.proxy.report()).instance

    os.killpg(os.getpgid(pid), signal.SIGKILL)
    await wait_until_replaced(harness, pid)
    await harness.serve("b")

    assert await harness.get() == "b"
    assert (await harness.proxy.report()).instance not in ("", instance)


async def test_partial_change_of_a_killed_daemon_is_repaired(
    harness: GatewayHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Killed(BaseException):
        """Simulates a daemon crash."""

    run = RuntimeApi.run

    async def run_half(api: RuntimeApi, commands: list[str]) -> list[str]:
        if any(command.startswith(first_word) for command in commands):
            await run(api, commands[: len(commands) // 2])
            raise Killed
        return await run(api, commands)

    await harness.serve("a")
    for first_word, task in (("new ssl", "b"), ("add server", "c")):  # noqa: B007 - `run_half` reads it
        name = f"{task}.test"
        settings = {"hosts": (HostRule(name=name),), "certificates": (new_certificate(name),)}
        with monkeypatch.context() as patch:
            patch.setattr(RuntimeApi, "run", run_half)
            with pytest.raises(Killed):
                await harness.serve(task, **settings)

        await harness.restart_daemon()
        await harness.serve(task, **settings)

        assert await harness.count_responses(3) == {task: 3}
        assert (await raw_request(name))[0] == 308
        assert await served_certificate(name) in settings["certificates"][0].pem


async def test_growing_pool_fails_no_request_and_keeps_websockets(harness: GatewayHarness) -> None:
    await harness.serve("a")
    await harness.serve("b", service="chat")
    await harness.serve("a", service="idle")
    others = {f"s{n}": harness.route(service=f"s{n}") for n in range(INITIAL_POOL_SIZE)}

    async with harness.client.ws_connect(harness.url("/socket", "chat")) as chat:
        await harness.get(key="idle")
        async with steady_load(harness) as answers:
            await harness.proxy.apply(others | {"last": harness.route("c", service="last")})
        await harness.restart_daemon()
        await harness.serve("c", service="chat")
        await harness.serve("c", service="idle")

        await chat.send_str("hello")
        assert await chat.receive_str() == "b: hello"
        assert (answers.keys(), await harness.get(key="last")) == ({"a"}, "c")
        assert await harness.get(key="idle") == "c"
        assert (
            await harness.proxy.list_draining_tasks(),
            len(await harness.api.list_worker_pids()),
        ) == ({"b"}, 2)
    await harness.wait_until_drained()


async def test_https_connection_from_before_a_reload_follows_later_changes(
    harness: GatewayHarness,
) -> None:
    async def get(path: str) -> str:
        async with harness.client.get(
            f"https://{GATEWAY}{path}",
            headers={"Host": "shop.test"},
            ssl=tls,
            server_hostname="shop.test",
        ) as response:
            return await response.text()

    tls = without_verification()
    settings = {
        "hosts": (HostRule(name="shop.test"),),
        "certificates": (new_certificate("shop.test"),),
    }
    await harness.serve("a", **settings)
    await asyncio.gather(get("/"), get("/"))

    await harness.proxy.apply({f"s{n}": harness.route() for n in range(INITIAL_POOL_SIZE)})
    await harness.serve("b", **settings)

    name, headers = await asyncio.gather(get("/"), get("/headers"))
    assert name == "b"
    assert json.loads(headers)["forwarded"] == ['for=127.0.0.1;proto=https;host="shop.test"']


async def test_hundred_changes_need_no_reload(harness: GatewayHarness) -> None:
    pid = await worker_pid(harness)

    for number in range(100):
        await harness.serve("abc"[number % 3], service=f"s{number}")

    assert await harness.api.list_worker_pids() == {pid}


async def test_stop_terminates_the_proxy_of_an_earlier_daemon(harness: GatewayHarness) -> None:
    pid = await worker_pid(harness)
    await harness.proxy.detach()

    await harness.create_proxy().stop()

    assert not harness.directory.exists()
    await until(lambda: pidfd.start_time(pid) is None)


async def test_failed_start_reports_the_haproxy_error_and_leaves_no_process(
    harness: GatewayHarness,
) -> None:
    await harness.proxy.stop()

    with socket.create_server(("", 80)):
        start = asyncio.create_task(harness.proxy.start(str(harness.namespace)))
        await until((harness.directory / "haproxy.log.old").exists)
        harness.clock.skipped_s += 60
        with pytest.raises(Internal, match=r"does not start: .*cannot bind"):
            await start

    assert not process.is_running(harness.directory)


async def test_old_haproxy_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "haproxy").write_text("#!/bin/sh\necho HA-Proxy version 2.4.22\n")
    (tmp_path / "haproxy").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))

    with pytest.raises(Unsupported, match=r"needs HAProxy 2\.6 or newer.*version 2\.4"):
        await HaProxy(tmp_path / "proxy", SystemClock(), AccessLogWriter(tmp_path, 0)).start(
            "/proc/self/ns/net"
        )
