"""The swarm's settings of ports 80 and 443: the PROXY protocol, a default host, a health path."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import socket
import ssl
import struct
from contextlib import suppress

import pytest

from engine.gateway.haproxy.runtime_api import parse_info
from skep.api.types.networking.gateway import HostRule, ListenerSettings
from skep.api.types.networking.http_options import HttpOptions
from tests.integration.node.gateway.harness import (
    GATEWAY,
    GatewayHarness,
    raw_request,
    steady_load,
)
from tests.integration.node.gateway.tls import (
    new_certificate,
    served_certificate,
    without_verification,
)
from tests.support.waiting import until

SHOP = (HostRule(name="shop.test"),)
BALANCER = "127.0.2.1"
V1 = b"PROXY TCP4 203.0.113.7 192.0.2.1 4000 443\r\n"
V2_SIGNATURE = b"\r\n\r\n\0\r\nQUIT\n"
V2 = (
    V2_SIGNATURE
    + struct.pack("!BBH", 0x21, 0x21, 36)
    + b"".join(socket.inet_pton(socket.AF_INET6, ip) for ip in ("2001:db8::7", "2001:db8::1"))
    + struct.pack("!HH", 4000, 443)
)
V2_LOCAL = V2_SIGNATURE + struct.pack("!BBH", 0x20, 0, 0)


async def client_seen(source: str, header: bytes, port: int) -> str:
    """Return the task's `X-Forwarded-For`, or "" if the request does not reach it."""
    reader, writer = await asyncio.open_connection(GATEWAY, port, local_addr=(source, 0))
    try:
        writer.write(header)
        if port == 443:
            await writer.start_tls(without_verification(), server_hostname="shop.test")
        writer.write(
            b"GET /headers HTTP/1.1\r\nHost: shop.test\r\nConnection: close\r\n"
            b"X-Forwarded-For: 9.9.9.9\r\n\r\n"
        )
        head, _, body = (await reader.read()).partition(b"\r\n\r\n")
    except OSError:
        return ""
    finally:
        writer.transport.abort()
    return json.loads(body)["x-forwarded-for"][0] if head.startswith(b"HTTP/1.1 200") else ""


@pytest.mark.parametrize("port", [80, 443])
async def test_only_balancers_name_the_client_by_the_proxy_protocol(
    harness: GatewayHarness, port: int
) -> None:
    route = {"hosts": SHOP, "certificates": (new_certificate("shop.test"),)}
    listener = ListenerSettings(balancers=("127.0.2.0/24", "fd00::/8"))
    await harness.serve("a", listener=listener, allows_plain_http=True, **route)
    expected = {
        (BALANCER, V1): "203.0.113.7",
        (BALANCER, V2): "2001:db8::7",
        (BALANCER, V2_LOCAL): BALANCER,
        (BALANCER, b""): "",
        (BALANCER, V1 + V2): "",
        (GATEWAY, b""): GATEWAY,
        (GATEWAY, V1): "",
        (GATEWAY, V2): "",
    }

    assert {case: await client_seen(*case, port) for case in expected} == expected
    await harness.serve("a", allows_plain_http=True, **route)
    assert [await client_seen(BALANCER, header, port) for header in (V1, b"")] == ["", BALANCER]


async def test_trusted_proxies_are_compared_with_the_client_behind_a_balancer(
    harness: GatewayHarness,
) -> None:
    listener = ListenerSettings(balancers=(f"{BALANCER}/32",))
    proxies = (BALANCER, "2001:db8::7")
    await harness.serve("a", hosts=SHOP, listener=listener, trusted_proxies=proxies)

    assert await client_seen(BALANCER, V1, 80) == "203.0.113.7"
    assert await client_seen(BALANCER, V2, 80) == "9.9.9.9, 2001:db8::7"


async def test_default_host_and_health_path_serve_only_unknown_names(
    harness: GatewayHarness,
) -> None:
    listener = ListenerSettings(default_host="shop.test", health_path="/healthz")
    api = [HostRule(name=name, path="/api") for name in ("shop.test", "team.test", "*.team.test")]
    await harness.serve("a", hosts=SHOP, listener=listener)
    await harness.serve("b", service="api", hosts=tuple(api), listener=listener)
    expected = {
        ("other.test", "/"): (200, "a"),
        ("[::1]:80", "/api/x"): (200, "b"),
        ("", "/"): (200, "a"),
        ("10.0.0.1", "/healthz?x"): (200, "ok\n"),
        ("10.0.0.1", "/healthz/x"): (200, "a"),
        ("shop.test", "/healthz"): (200, "a"),
        ("team.test", "/"): (404, "unknown host or path"),
        ("x.team.test", "/healthz"): (404, "unknown host or path"),
    }

    assert {request: await raw_request(*request) for request in expected} == expected
    await harness.proxy.apply({"web": None})
    assert (await raw_request("other.test"))[0] == 404
    assert await raw_request("other.test", "/healthz") == (200, "ok\n")


async def test_default_hosts_certificate_serves_unknown_server_names_and_follows_renewals(
    harness: GatewayHarness,
) -> None:
    listener = ListenerSettings(default_host="shop.test", https_port=8443)
    old, renewed, team = map(new_certificate, ("shop.test", "shop.test", "team.test"))
    await harness.serve(
        "b", service="team", hosts=(HostRule(name="team.test"),), certificates=(team,)
    )
    await harness.serve("a", hosts=SHOP, certificates=(old,))

    async with steady_load(harness) as responses:
        for certificate in (old, renewed):
            await harness.serve("a", hosts=SHOP, certificates=(certificate,), listener=listener)
            for name in ("", "other.test", "shop.test"):
                assert await served_certificate(name) in certificate.pem
            assert await served_certificate("team.test") in team.pem
        assert await raw_request("other.test:8080", "/x") == (308, "https://shop.test:8443/x")
        async with harness.client.get(f"https://{GATEWAY}", ssl=without_verification()) as answer:
            assert await answer.text() == "a"

        await harness.serve("a", hosts=SHOP, certificates=(renewed,))
        with pytest.raises(ssl.SSLError):
            await served_certificate("other.test")

    assert responses.keys() == {"a"}
    assert len(list((harness.directory / "certificates").iterdir())) == 2


async def test_options_hold_on_the_default_host_for_the_client_behind_a_balancer(
    harness: GatewayHarness,
) -> None:
    listener = ListenerSettings(balancers=(BALANCER,), default_host="default.test")
    await harness.serve(
        "a",
        hosts=(HostRule(name="default.test"),),
        listener=listener,
        options=HttpOptions(allowed_subnets=("203.0.113.0/24", BALANCER)),
    )

    assert [await client_seen(BALANCER, header, 80) for header in (V1, V2)] == ["203.0.113.7", ""]
    assert (await raw_request("shop.test"))[0] == 403


async def test_settings_survive_a_crash_of_the_proxy_without_a_daemon(
    harness: GatewayHarness,
) -> None:
    certificate = new_certificate("shop.test")
    listener = ListenerSettings(balancers=(BALANCER,), default_host="shop.test")
    await harness.serve("a", hosts=SHOP, certificates=(certificate,), listener=listener)
    pid, _ = parse_info((await harness.api.run(["show info"]))[0])
    await harness.proxy.detach()

    os.kill(pid, signal.SIGKILL)

    async def is_back() -> bool:
        with suppress(OSError):
            return parse_info((await harness.api.run(["show info"]))[0])[0] != pid
        return False

    await until(is_back)
    assert await client_seen(BALANCER, V1, 443) == "203.0.113.7"
    assert await served_certificate("other.test") in certificate.pem
