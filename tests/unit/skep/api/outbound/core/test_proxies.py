"""Proxy selection follows the rules of Go's httpproxy."""

from __future__ import annotations

import pytest

from skep.api.errors import InvalidArgument
from skep.api.outbound.core.proxies import read_proxies, select_proxy

PROXY = "http://proxy.lan:3128"


@pytest.mark.parametrize(
    "url",
    [
        "http://localhost:5000/v2/",
        "https://127.0.0.1:5000/v2/",
        "https://127.9.9.9/",
        "https://[::1]:5000/",
    ],
)
def test_loopback_is_never_proxied(url: str) -> None:
    assert not select_proxy(read_proxies({"HTTP_PROXY": PROXY, "HTTPS_PROXY": PROXY}), url)


@pytest.mark.parametrize(
    ("exceptions", "direct", "proxied"),
    [
        ("10.0.0.0/8", "https://10.1.2.3:5000", "https://11.1.2.3:5000"),
        ("fd00::/8", "https://[fd00::1]", "https://[fe00::1]"),
        ("10.1.2.3", "http://10.1.2.3:5000", "http://10.1.2.4:5000"),
        ("[fd00::1]:443", "https://[fd00::1]", "https://[fd00::1]:5000"),
        ("fd00::1", "https://[fd00::1]", "https://[fd00::2]"),
        ("r.io", "https://a.r.io", "https://ar.io"),
        ("r.io", "https://R.io", "https://r.io.evil"),
        (".r.io", "https://a.r.io", "https://r.io"),
        ("*.r.io", "https://a.r.io", "https://r.io"),
        ("r.io:5000", "https://r.io:5000", "https://r.io"),
        ("r.io:443", "https://r.io", "http://r.io"),
        (" other , R.IO ", "https://r.io", "https://hub.io"),
        (":80, /8, x/y, r.io", "https://r.io", "https://hub.io"),
    ],
)
def test_no_proxy_matches_hosts_domains_and_ranges(
    exceptions: str, direct: str, proxied: str
) -> None:
    proxies = read_proxies({"HTTP_PROXY": PROXY, "HTTPS_PROXY": PROXY, "NO_PROXY": exceptions})

    assert (select_proxy(proxies, direct), select_proxy(proxies, proxied)) == ("", PROXY)


def test_no_proxy_wildcard_disables_all_proxies() -> None:
    assert not select_proxy(read_proxies({"http_proxy": PROXY, "no_proxy": "a,*"}), "http://r.io")


def test_each_scheme_has_its_own_proxy() -> None:
    """Upper-case variables win over lower-case ones. The proxy's scheme is optional."""
    proxies = read_proxies({"HTTP_PROXY": "a:1", "http_proxy": "b:2", "https_proxy": "c:3"})

    assert select_proxy(proxies, "http://r.io") == "http://a:1"
    assert select_proxy(proxies, "https://r.io") == "http://c:3"
    assert not select_proxy(read_proxies({"HTTP_PROXY": PROXY}), "https://r.io")


def test_socks_proxy_is_rejected_without_leaking_its_password() -> None:
    proxies = read_proxies({"HTTPS_PROXY": "socks5://ann:secret@proxy.lan"})

    with pytest.raises(InvalidArgument, match=r"^socks5 proxies are not supported") as caught:
        select_proxy(proxies, "https://r.io")

    assert "secret" not in f"{caught.value}{proxies}"
