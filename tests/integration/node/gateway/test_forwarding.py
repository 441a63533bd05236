"""The two forms of forwarding headers agree, whichever of them a trusted proxy sends."""

from __future__ import annotations

import json

from skep.api.types.networking.gateway import HostRule, ListenerSettings
from tests.integration.node.gateway.harness import GATEWAY, GatewayHarness, raw_request
from tests.integration.node.gateway.tls import new_certificate

SHOP = (HostRule(name="shop.test"),)


async def forwarded(host: str, *lines: str) -> dict[str, str]:
    status, body = await raw_request(host, "/headers", *lines)
    assert status == 200
    headers = json.loads(body).items()
    return {name: value for name, (value,) in headers if name.startswith(("x-", "forwarded"))}


async def test_each_form_is_derived_from_the_other(harness: GatewayHarness) -> None:
    certificates = (new_certificate("shop.test"),)
    await harness.serve("a", hosts=SHOP, certificates=certificates, trusted_proxies=(GATEWAY,))

    for client, node in (("9.9.9.9", "9.9.9.9"), ("2001:db8::9", '"[2001:db8::9]"')):
        element = f'for={node};proto=https;host="public.test"'
        expected = {
            "forwarded": f'{element}, for=127.0.0.1;proto=https;host="public.test"',
            "x-forwarded-for": f"{client}, 127.0.0.1",
            "x-forwarded-host": "public.test",
            "x-forwarded-port": "443",
            "x-forwarded-proto": "https",
            "x-real-ip": client,
        }
        lines = (
            f"X-Forwarded-For: {client}",
            "X-Forwarded-Proto: https",
            "X-Forwarded-Host: public.test",
        )

        assert await forwarded("shop.test:8080", *lines) == expected
        assert await forwarded("shop.test:8080", f"Forwarded: {element}") == expected


async def test_client_cannot_speak_through_a_proxy_that_sets_the_other_form(
    harness: GatewayHarness,
) -> None:
    await harness.serve("a", hosts=SHOP, trusted_proxies=(GATEWAY,))

    headers = await forwarded(
        "shop.test", "Forwarded: proto=https;host=forged", "X-Forwarded-For: 6.6.6.6, 9.9.9.9"
    )

    names = "x-forwarded-proto", "x-forwarded-host", "x-real-ip"
    assert [headers[name] for name in names] == ["http", "shop.test", "9.9.9.9"]


async def test_forwarded_port_is_that_of_the_host_header(harness: GatewayHarness) -> None:
    await harness.serve("a", hosts=SHOP, listener=ListenerSettings(default_host="shop.test"))
    ports = {"shop.test:8080": "8080", "shop.test:": "80", "[::1]:81": "81", "[::1]": "80"}

    assert {host: (await forwarded(host))["x-forwarded-port"] for host in ports} == ports
    assert (await forwarded("shop.test", "Forwarded: proto=https"))["x-forwarded-port"] == "80"
