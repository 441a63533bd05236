"""The proxy's processes: adoption, deaths and reloads."""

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

from api.errors import Internal, Unsupported
from api.types.gateway import HostRule, Split
from engine.adapters.runtime import pidfd
from engine.gateway.core.haproxy.slots import FIRST_POOL_SIZE
from engine.gateway.haproxy import process
from engine.gateway.haproxy.proxy import HaProxy
from engine.gateway.haproxy.runtime_api import RuntimeApi
from process.clock import SystemClock
from tests.integration.node.gateway.harness import GATEWAY, Bed, raw_request, steady_load, until
from tests.integration.node.gateway.tls import (
    new_certificate,
    served_certificate,
    without_verification,
)

HALF = Split(period="p", share=50, canaries=("new",))


async def worker_pid(bed: Bed) -> int:
    (pid,) = await bed.api.workers()
    return pid


async def until_replaced(bed: Bed, pid: int) -> None:
    async def is_replaced() -> bool:
        with contextlib.suppress(OSError, ClientError):
            return await bed.api.workers() - {pid} != set() and bool(await bed.get())
        return False

    await until(is_replaced)


async def test_worker_is_unprivileged_and_in_its_own_session_in_the_namespace(bed: Bed) -> None:
    pid = await worker_pid(bed)

    assert "Uid:\t65534\t65534" in await asyncio.to_thread(Path(f"/proc/{pid}/status").read_text)
    assert os.getsid(pid) != os.getsid(0)
    assert os.stat(f"/proc/{pid}/ns/net").st_ino == bed.namespace.stat().st_ino


async def test_new_daemon_adopts_the_proxy_without_a_lost_request(bed: Bed) -> None:
    routes = {"old": bed.route("b", service="old"), "web": bed.route("a", "new", split=HALF)}
    await bed.proxy.apply(routes)
    port, instance = bed.proxy.port_of("web"), (await bed.proxy.report()).instance

    async with steady_load(bed) as answers:
        await bed.restart_daemon()
        assert await bed.get(key="old") == "b"
        await bed.proxy.apply({"web": routes["web"]}, is_complete=True)

    report = await bed.proxy.report()
    assert answers.keys() == {"a", "new"}
    assert (bed.proxy.port_of("web"), bed.proxy.port_of("old")) == (port, 0)
    assert report.instance == instance
    assert sum(row.count.requests for row in report.counts) == answers.total()


async def test_killed_worker_and_master_return_without_a_daemon(bed: Bed) -> None:
    certificate = new_certificate("shop.test")
    await bed.serve("a", "new", split=HALF, certificates=(certificate,))
    await bed.proxy.detach()

    for is_master in (False, True):
        pid = await worker_pid(bed)
        os.kill(pidfd.parent(pid) if is_master else pid, signal.SIGKILL)
        await until_replaced(bed, pid)

        assert (await bed.answers(40))["new"] == pytest.approx(20, abs=2)
        assert await served_certificate("shop.test") in certificate.pem


async def test_daemon_restarts_the_killed_process_group_with_new_counts(bed: Bed) -> None:
    await bed.serve("a")
    pid, instance = await worker_pid(bed), (await bed.proxy.report()).instance

    os.killpg(os.getpgid(pid), signal.SIGKILL)
    await until_replaced(bed, pid)
    await bed.serve("b")

    assert await bed.get() == "b"
    assert (await bed.proxy.report()).instance not in ("", instance)


async def test_change_that_a_killed_daemon_left_half_done_is_repaired(
    bed: Bed, monkeypatch: pytest.MonkeyPatch
) -> None:
    class Killed(BaseException):
        """Stands for the end of the daemon."""

    run = RuntimeApi.run

    async def run_half(api: RuntimeApi, commands: list[str]) -> list[str]:
        if any(command.startswith(first_word) for command in commands):
            await run(api, commands[: len(commands) // 2])
            raise Killed
        return await run(api, commands)

    await bed.serve("a")
    for first_word, task in (("new ssl", "b"), ("add server", "c")):  # noqa: B007 - `run_half` reads it
        name = f"{task}.test"
        settings = {"hosts": (HostRule(name=name),), "certificates": (new_certificate(name),)}
        with monkeypatch.context() as patch:
            patch.setattr(RuntimeApi, "run", run_half)
            with pytest.raises(Killed):
                await bed.serve(task, **settings)

        await bed.restart_daemon()
        await bed.serve(task, **settings)

        assert await bed.answers(3) == {task: 3}
        assert (await raw_request(name))[0] == 308
        assert await served_certificate(name) in settings["certificates"][0].pem


async def test_growing_pool_fails_no_request_and_keeps_websockets(bed: Bed) -> None:
    await bed.serve("a")
    await bed.serve("b", service="chat")
    await bed.serve("a", service="idle")
    others = {f"s{n}": bed.route(service=f"s{n}") for n in range(FIRST_POOL_SIZE)}

    async with bed.client.ws_connect(bed.url("/socket", "chat")) as chat:
        await bed.get(key="idle")
        async with steady_load(bed) as answers:
            await bed.proxy.apply(others | {"last": bed.route("c", service="last")})
        await bed.restart_daemon()
        await bed.serve("c", service="chat")
        await bed.serve("c", service="idle")

        await chat.send_str("hello")
        assert await chat.receive_str() == "b: hello"
        assert (answers.keys(), await bed.get(key="last")) == ({"a"}, "c")
        assert await bed.get(key="idle") == "c"
        assert (await bed.proxy.draining(), len(await bed.api.workers())) == ({"b"}, 2)
    await bed.until_drained()


async def test_https_connection_from_before_a_reload_follows_later_changes(bed: Bed) -> None:
    async def get(path: str) -> str:
        async with bed.client.get(
            f"https://{GATEWAY}{path}",
            headers={"Host": "shop.test"},
            ssl=tls,
            server_hostname="shop.test",
        ) as answer:
            return await answer.text()

    tls = without_verification()
    settings = {
        "hosts": (HostRule(name="shop.test"),),
        "certificates": (new_certificate("shop.test"),),
    }
    await bed.serve("a", **settings)
    await asyncio.gather(get("/"), get("/"))

    await bed.proxy.apply({f"s{n}": bed.route() for n in range(FIRST_POOL_SIZE)})
    await bed.serve("b", **settings)

    name, headers = await asyncio.gather(get("/"), get("/headers"))
    assert name == "b"
    assert json.loads(headers)["forwarded"] == ['for=127.0.0.1;proto=https;host="shop.test"']


async def test_hundred_changes_need_no_reload(bed: Bed) -> None:
    pid = await worker_pid(bed)

    for number in range(100):
        await bed.serve("abc"[number % 3], service=f"s{number}")

    assert await bed.api.workers() == {pid}


async def test_stop_ends_the_proxy_of_an_earlier_daemon(bed: Bed) -> None:
    pid = await worker_pid(bed)
    await bed.proxy.detach()

    await HaProxy(bed.directory, SystemClock()).stop()

    assert not bed.directory.exists()
    await until(lambda: pidfd.start_time(pid) is None)


async def test_failed_start_gives_haproxys_reason_and_leaves_no_process(bed: Bed) -> None:
    await bed.proxy.stop()

    with socket.create_server(("", 80)):
        start = asyncio.create_task(bed.proxy.start(str(bed.namespace)))
        await until((bed.directory / "haproxy.log.old").exists)
        bed.clock.skipped_s += 60
        with pytest.raises(Internal, match=r"does not start: .*cannot bind"):
            await start

    assert not process.is_running(bed.directory)


async def test_old_haproxy_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "haproxy").write_text("#!/bin/sh\necho HA-Proxy version 2.4.22\n")
    (tmp_path / "haproxy").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))

    with pytest.raises(Unsupported, match=r"needs HAProxy 2\.6 or newer.*version 2\.4"):
        await HaProxy(tmp_path / "proxy", SystemClock()).start("/proc/self/ns/net")
