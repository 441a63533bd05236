"""A browser for login pages: it follows redirects, and submits each form that it is shown.

    python browser.py CA_FILE ACCOUNT URL

The account's name is also its password.
"""

from __future__ import annotations

import ssl
import sys
import urllib.request
from html.parser import HTMLParser
from urllib.error import HTTPError
from urllib.parse import urlencode, urljoin

_MAX_PAGES = 10


class _FirstForm(HTMLParser):
    def __init__(self, page: str) -> None:
        super().__init__()
        self.actions: list[str] = []
        self.fields: dict[str, str] = {}
        self.feed(page)

    def handle_starttag(self, tag: str, attrs: list) -> None:
        attributes = dict(attrs)
        if tag == "form":
            self.actions.append(attributes.get("action", ""))
        elif tag == "input" and len(self.actions) == 1 and attributes.get("type") != "submit":
            self.fields[attributes.get("name", "")] = attributes.get("value") or ""


def log_in(ca_file: str, account: str, url: str, *handlers: urllib.request.BaseHandler) -> str:
    """Go through a provider's pages as an account; return the last page."""
    context = ssl.create_default_context(cafile=ca_file)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    opener = urllib.request.build_opener(
        urllib.request.ProxyHandler({}),
        urllib.request.HTTPSHandler(context=context),
        urllib.request.HTTPCookieProcessor(),
        *handlers,
    )
    data = None
    for _ in range(_MAX_PAGES):
        with opener.open(url, data, timeout=60) as response:
            page, url = response.read().decode(), response.url
        form = _FirstForm(page)
        if not form.actions:
            return page
        typed = {name: account for name in ("login", "username", "password") if name in form.fields}
        url, data = urljoin(url, form.actions[0]), urlencode(form.fields | typed).encode()
    raise AssertionError(f"the login does not end: {page}")


def find_redirect(ca_file: str, account: str, url: str, prefix: str) -> str:
    """Log in as `log_in` does; return the first redirect to a prefix, without following it."""

    class StopAtPrefix(urllib.request.HTTPRedirectHandler):
        def redirect_request(self, *args):
            return None if args[-1].startswith(prefix) else super().redirect_request(*args)

    try:
        page = log_in(ca_file, account, url, StopAtPrefix())
    except HTTPError as response:
        with response:
            if "Location" in response.headers:
                return response.headers["Location"]
            page = response.read().decode()
    raise AssertionError(f"the provider does not redirect: {page}")


if __name__ == "__main__":
    log_in(*sys.argv[1:])
