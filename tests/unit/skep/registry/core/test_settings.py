"""Validation of mirrors and insecure registries in daemon.json."""

from __future__ import annotations

import pytest

from skep.registry.core.settings import parse_insecure_registries, parse_mirrors, registry_warnings


def test_valid_mirrors_are_kept_and_deduplicated() -> None:
    urls = ["https://a.lan", "http://b.lan:5000/", "https://c.lan/hub", "http://[::1]:5000"]

    assert tuple(urls) == parse_mirrors([*urls, "https://a.lan"])


@pytest.mark.parametrize(
    ("url", "message"),
    [
        ("mirror.lan", "'mirror.lan': it must begin with https:// or http://"),
        ("mirror.lan:5000", "'mirror.lan:5000': it must begin with"),
        ("ftp://mirror.lan", "'ftp://mirror.lan': it must begin with"),
        ("", "'': it must begin with"),
        ("https://", "'https://': it has no valid host"),
        ("https:///v2", "it has no valid host"),
        ("https://a b", "it has no valid host"),
        ("https://a:x", "it has no valid host"),
        ("https://a:99999", "it has no valid host"),
        ("https://[::1", "it has no valid host"),
        ("https://a.lan/?x=1", "it has a query or a fragment"),
        ("https://a.lan/#x", "it has a query or a fragment"),
        ("https://ann:secret@a.lan", "'https://a.lan': it must not have a user name"),
        ("gopher://ann:secret@a.lan", "'gopher://a.lan': it must begin with"),
    ],
)
def test_invalid_mirror_is_ignored_with_a_warning(url: str, message: str) -> None:
    """The warning omits the password."""
    urls = ["https://good.lan", url]

    (warning,) = registry_warnings([], urls)

    assert parse_mirrors(urls) == ("https://good.lan",)
    assert message in warning
    assert "secret" not in warning


def test_scheme_of_insecure_registry_is_stripped_with_a_warning() -> None:
    entries = ["http://r.lan:5000", "HTTPS://s.lan/", "r.lan:5000", "10.0.0.0/8", "10.1.2.3/8",
               "fd00::/8", "10.0.0.1", "::1", "[::1]:5000"]  # fmt: skip

    assert parse_insecure_registries(entries) == (
        "r.lan:5000", "s.lan", "10.0.0.0/8", "10.1.2.3/8", "fd00::/8", "10.0.0.1", "[::1]",
        "[::1]:5000",
    )  # fmt: skip
    assert tuple(registry_warnings(entries, [])) == (
        "insecure-registries: 'http://r.lan:5000' should not have a scheme; using 'r.lan:5000'",
        "insecure-registries: 'HTTPS://s.lan/' should not have a scheme; using 's.lan'",
    )


@pytest.mark.parametrize(
    "entry",
    ["", "ftp://r.lan", "r.lan/path", "-r.lan", "r lan", "r.lan:99999", "r.lan:x", "10.0.0.0/99"],
)
def test_invalid_insecure_registry_is_ignored_with_a_warning(entry: str) -> None:
    (warning,) = registry_warnings([entry], [])

    assert parse_insecure_registries([entry]) == ()
    assert warning.startswith(f"insecure-registries: {entry!r} is not a host")
