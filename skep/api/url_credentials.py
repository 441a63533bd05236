"""Keep the credentials in a URL out of messages, logs and stored files."""

from __future__ import annotations

import re

# In an HTTP URL, a user name without a password may be an access token.
_CREDENTIALS = re.compile(r"(https?://)[^/?#\s]*@|((?:ssh|git)://)[^/?#\s:]*:[^/?#\s]*@", re.I)


def redact_credentials(text: str) -> str:
    """Replace the credentials of every URL in a text with `xxxxx`."""
    return _CREDENTIALS.sub(r"\1\2xxxxx@", text)


def strip_credentials(url: str) -> str:
    """Remove the user and password from an HTTP URL. Other URLs are returned unchanged."""
    match = _CREDENTIALS.match(url)
    return match[1] + url[match.end() :] if match and match[1] else url
