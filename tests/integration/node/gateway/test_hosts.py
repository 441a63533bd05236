"""Host names, paths, certificates and challenges on ports 80 and 443."""

from __future__ import annotations

import asyncio
import json
import ssl
from pathlib import Path

import pytest

from skep.api.types.networking.gateway import HostCertificate, HostRule, Side, Split
from tests.integration.node.gateway.harness import GATEWAY, GatewayHarness, raw_request
from tests.integration.node.gateway.tls import (
    new_certificate,
    served_certificate,
    without_verification,
)

SHOP = (HostRule(name="shop.test"),)
CHALLENGE = "/.well-known/acme-challenge/"


async def test_exact_host_name_wins_and_then_the_longest_path_prefix(
    harness: GatewayHarness,
) -> None:
    await harness.serve("a", service="shop", hosts=SHOP)
    await harness.serve("b", service="api", hosts=(HostRule(name="shop.test", path="/api"),))
    await harness.serve("c", service="any", hosts=(HostRule(name="*.test", path="/api/v2"),))
    await harness.serve(service="empty", hosts=(HostRule(name="empty.test"),))
    expected = {
        ("shop.test", "/"): "a",
        ("SHOP.test.:80", "/apiary"): "a",
        ("shop.test", "/api"): "b",
        ("shop.test", "/api?x=/../"): "b",
        ("shop.test", "/api/v2/x"): "b",
        ("other.test", "/api/v2"): "c",
        ("other.test", "/"): 404,
        ("two.labels.test", "/api/v2"): 404,
        ("test", "/api/v2"): 404,
        ("*.test", "/api/v2"): 404,
        ("empty.test", "/"): 503,
    }

    answers = {request: await raw_request(*request) for request in expected}

    assert {
        request: body if status == 200 else status for request, (status, body) in answers.items()
    } == expected
    # Newer versions of HAProxy refuse such a host themselves.
    assert (await raw_request("shop.test/api", "/secret"))[1] != "b"


async def test_equal_spellings_of_a_path_reach_the_same_service(harness: GatewayHarness) -> None:
    paths = ("/~user", "/api/v2", "/m%C3%BCsli", "/a@b", "/x%2Fy", "/100%25")
    await harness.serve("a", hosts=SHOP)
    await harness.serve(
        "b", service="api", hosts=tuple(HostRule(name="shop.test", path=path) for path in paths)
    )
    equal = (
        *("/%7Euser", "/%7e%75ser/x", "/api/v2;jsessionid=1", "/api;a=1/v2/", "//api///v2"),
        *("/./api/%2E/v2", "/m%c3%bcsli", "/a@b", "/a%40b", "/x%2fy", "/100%25", "/100%"),
        *("/~user/%zz%00", "/~user/" + "@" * 8000),
    )
    different = ("/%257Euser", "/api%2Fv2", "/api/v2%3Bx", "/api/v2%00", "/x/y", "/x%252Fy", "/API")

    answers = {path: (await raw_request("shop.test", path))[1] for path in (*equal, *different)}

    assert answers == dict.fromkeys(equal, "b") | dict.fromkeys(different, "a")


async def test_dot_segments_cannot_leave_a_prefix(harness: GatewayHarness) -> None:
    await harness.serve("a", hosts=(HostRule(name="shop.test", path="/api"),))
    escapes = ("../x", "..", "%2e%2E/x", ".%2e%2fx", "..;/x", "..#", "..\\x", "y%2f..%5c../x")

    assert {(await raw_request("shop.test", f"/api/{path}"))[0] for path in escapes} == {400}
    assert await raw_request("shop.test", "/api/..x/y../.z") == (200, "a")


async def test_preview_host_routes_to_the_canary_while_it_has_tasks(
    harness: GatewayHarness,
) -> None:
    hosts = (*SHOP, HostRule(name="next.test", is_preview=True))
    split = Split(period="p", share=0, canaries=("new",))
    await harness.serve("a", "new", hosts=hosts, split=split)

    assert await raw_request("next.test") == (200, "new")
    assert await raw_request("shop.test") == (200, "a")
    assert (await harness.counts()).keys() == {("p", Side.CANARY, True), ("p", Side.STABLE, False)}
    await harness.serve("a", hosts=hosts, split=split)
    assert await raw_request("next.test") == (200, "a")


async def test_name_with_a_certificate_is_served_by_https_only(harness: GatewayHarness) -> None:
    hosts = (HostRule(name="*.shop.test"), HostRule(name="plain.test"))
    await harness.serve("a", hosts=hosts, certificates=(new_certificate("*.shop.test"),))

    assert await raw_request("w.shop.test:80", "/x?y") == (308, "https://w.shop.test/x?y")
    assert await raw_request("plain.test") == (200, "a")
    async with harness.client.get(
        f"https://{GATEWAY}/headers",
        headers={"Host": "w.shop.test"},
        ssl=without_verification(),
        server_hostname="w.shop.test",
    ) as response:
        assert json.loads(await response.text())["x-forwarded-proto"] == ["https"]


async def test_plain_http_is_served_only_for_the_service_that_allows_it(
    harness: GatewayHarness,
) -> None:
    certificates = (new_certificate("shop.test"),)
    feed = (HostRule(name="shop.test", path="/feed"),)
    await harness.serve("a", hosts=SHOP, certificates=certificates)
    await harness.serve("b", service="feed", hosts=feed, allows_plain_http=True)

    assert await raw_request("shop.test", "/feed") == (200, "b")
    assert await raw_request("shop.test", "/") == (308, "https://shop.test/")


async def test_trusted_proxy_that_terminated_tls_is_not_redirected(harness: GatewayHarness) -> None:
    settings = {"hosts": SHOP, "certificates": (new_certificate("shop.test"),)}
    await harness.serve("a", **settings)
    assert (await raw_request("shop.test", "/", "X-Forwarded-Proto: https"))[0] == 308

    await harness.serve("a", trusted_proxies=(GATEWAY,), **settings)
    assert (await raw_request("shop.test", "/", "X-Forwarded-Proto: https"))[0] == 200
    assert (await raw_request("shop.test"))[0] == 308


async def test_acme_challenge_is_answered_without_tasks_or_a_redirect(
    harness: GatewayHarness,
) -> None:
    hosts = (HostRule(name="shop.test", path="/api"),)
    certificates = (new_certificate("shop.test"),)
    await harness.serve(hosts=hosts, certificates=certificates, acme_thumbprint="print")
    await harness.serve("b", service="other", hosts=(HostRule(name="other.test"),))

    assert await raw_request("shop.test", f"{CHALLENGE}to-k_3n") == (200, "to-k_3n.print")
    assert (await raw_request("shop.test", f"{CHALLENGE}<script>"))[0] == 404
    assert await raw_request("other.test", f"{CHALLENGE}token") == (200, "b")


async def test_certificate_is_replaced_and_kept_while_any_route_uses_it(
    harness: GatewayHarness,
) -> None:
    old, renewed = new_certificate("shop.test"), new_certificate("shop.test", is_large=True)
    await harness.serve("a", hosts=SHOP, certificates=(old,))
    instance = (await harness.proxy.report()).instance
    assert await served_certificate("shop.test") in old.pem

    await harness.serve("a", hosts=SHOP, certificates=(renewed,))
    await harness.serve("b", service="api", certificates=(renewed,))
    await harness.proxy.apply({"web": None})
    assert await served_certificate("shop.test") in renewed.pem

    await harness.proxy.apply({"api": None})
    with pytest.raises(ssl.SSLError):
        await served_certificate("shop.test")
    assert list((harness.directory / "certificates").iterdir()) == []
    assert (await harness.proxy.report()).instance == instance


async def test_invalid_certificates_are_reported_and_do_not_affect_others(
    harness: GatewayHarness,
) -> None:
    good, other = new_certificate("good.test"), new_certificate("other.test")
    marker = b"-----BEGIN CERTIFICATE"
    wrong_key = other.pem.partition(marker)[0] + marker + good.pem.partition(marker)[2]
    certificates = (
        HostCertificate(names=("shop.test",), pem=wrong_key),
        HostCertificate(names=("text.test",), pem=b"\n\nshutdown frontend hosts\n"),
        good,
    )

    await harness.serve("a", hosts=SHOP, certificates=certificates)

    problem = (await harness.proxy.report()).problem
    assert [name in problem for name in ("shop.test", "text.test", "good")] == [True, True, False]
    assert await raw_request("shop.test") == (200, "a")
    assert await served_certificate("good.test") in good.pem
    await harness.serve("a", hosts=SHOP, certificates=(good,))
    assert (await harness.proxy.report()).problem == ""


async def test_private_keys_are_on_a_tmpfs_that_only_root_reads(harness: GatewayHarness) -> None:
    mounts = await asyncio.to_thread(Path("/proc/self/mounts").read_text)

    assert f"tmpfs {harness.directory} tmpfs" in mounts
    assert harness.directory.stat().st_mode & 0o777 == 0o700
