"""Parse the Link header of paginated responses.

Source:  RFC 8288 (Link), OCI distribution specification, "Listing Tags".
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from urllib.parse import urlsplit

# One link: its <target>, and its parameters up to the next unquoted comma.
_LINK = re.compile(r"<([^<>]*)>((?:[^,\"]|\"[^\"]*\")*)")
_NEXT = re.compile(r";\s*rel\s*=\s*(?:\"(?:[^\"]*\s)?next(?:\s[^\"]*)?\"|next\b)", re.IGNORECASE)


def parse_next_page_query(headers: Iterable[str]) -> str:
    """Return the query string of the next page from Link headers, "" on the last page.

    The rest of the link is ignored: the next page is requested from the same address.
    """
    for header in headers:
        for link in _LINK.finditer(header):
            if _NEXT.search(link[2]):
                try:
                    return urlsplit(str(link[1])).query
                except ValueError:
                    return ""
    return ""
