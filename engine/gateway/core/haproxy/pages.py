"""Rules that send a page's assets to the side of a rollout that served the page.

Each page is shared by the canary weight, like any request, so that a few users suffice to compare
the sides. Its response sets the cookie `NAME=ROLLOUT-SIDE`, which only requests for assets follow.
A plan has `NAME=ROLLOUT` while both sides get requests, so other rollouts' cookies have no effect.
"""

from __future__ import annotations

from typing import Final

from engine.gateway.core.haproxy.entries import SAMPLE_RANGE, PlanField

# Browsers send `Sec-Fetch-Dest` only over HTTPS, and accept any type for a script.
_ASSET_DESTINATIONS: Final = "script style worker sharedworker font image frame iframe"
_ASSET_EXTENSIONS: Final = (
    ".js .mjs .css .wasm .map .woff .woff2 .ttf .otf .png .jpg .jpeg .gif .svg .webp .avif .ico"
)
# HAProxy cannot fetch a cookie whose name is in a variable, so the name precedes the cookies.
_FIND_SIDE: Final = r"^([^;]++)(?:.*?[ ;]\1-(stable|canary))?.*"


def render_page_rules() -> str:
    """Return the rules that follow the cookie, and set it. They precede the split by weight.

    `txn.page` stays set for a request that may load a page. A browser asks for HTML then, and its
    other requests name their source. A prefetched page must not displace the open page's cookie.
    """
    return rf"""
acl is_asset path_end -i {_ASSET_EXTENSIONS}
acl is_asset req.fhdr(sec-fetch-dest) -m str {_ASSET_DESTINATIONS}
acl is_asset req.fhdr(sec-purpose) -m found
acl has_source req.fhdr(referer) -m found
acl has_source req.fhdr(sec-fetch-dest) -m found
acl has_page var(txn.page) -m found
http-request set-var(txn.page,ifnotempty) var(txn.plan),field({PlanField.PAGE},|)
http-request set-var(txn.follows,ifnotempty) \
    'var(txn.page),concat(;,txn.cookies),regsub("{_FIND_SIDE}","\2")' \
    if has_page {{ req.fhdr(cookie),set-var(txn.cookies) -m found }} is_asset
http-request set-var(txn.limit) int(0) if {{ var(txn.follows) -m str stable }}
http-request set-var(txn.limit) int({SAMPLE_RANGE}) if {{ var(txn.follows) -m str canary }}
http-request unset-var(txn.page) \
    if has_page has_source !{{ req.fhdr(accept) -m sub text/html }} || has_page is_asset
# A browser may also show a response without a type as a page.
http-after-response add-header set-cookie \
    '%[var(txn.page)]-%[be_name,field(2,.)]; Path=/; HttpOnly; SameSite=Lax' \
    if has_page {{ res.fhdr(content-type) -m beg -i text/html application/xhtml }} \
    || has_page {{ status 200 304 }} !{{ res.fhdr(content-type) -m found }}
"""
