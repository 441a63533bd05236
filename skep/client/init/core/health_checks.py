"""Choose a health check that uses only the programs which an image is known to have."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

# Other databases get their checks from their recipes.
_DATABASE_TESTS: Final = {"valkey": "valkey-cli ping 2>&1 | grep -E 'PONG|NOAUTH'"}
_MAY_CHANGE_PORT: Final = re.compile(r"port|bind|listen|^-[pP]|\.conf\b")

# Any status below 500 passes, since `/` may redirect, need a login or not exist.
_PYTHON: Final = (
    "python3 -c \"import socket; s = socket.create_connection(('127.0.0.1', PORT)); "
    "s.send(b'GET / HTTP/1.0\\r\\n\\r\\n'); exit(int(s.makefile('rb').read().split()[1]) >= 500)\""
)
_NODE: Final = (
    "node -e \"http.get('http://127.0.0.1:PORT/', r => process.exit(+(r.statusCode >= 500)))\""
)
_WGET: Final = "wget -S -O /dev/null http://127.0.0.1:PORT/ 2>&1 | grep 'HTTP/1.. [1-4]'"
_CURL: Final = "curl -sSI http://127.0.0.1:PORT/ | grep '^HTTP/1.. [1-4]'"
_HTTP_TESTS: Final = {
    "python": _PYTHON,
    "node": _NODE,
    **dict.fromkeys(("nginx", "php", "wordpress"), _CURL),
    **dict.fromkeys(("alpine", "busybox", "caddy"), _WGET),
}


class BaseImage(NamedTuple):
    """The image that a service runs or is built on, with its Dockerfile's check and command."""

    reference: str = ""
    has_health_check: bool = False
    command: tuple[str, ...] = ()

    @property
    def name(self) -> str:
        """The last part of the repository, such as `python`."""
        return re.split("[:@]", self.reference.rpartition("/")[2])[0]


def choose_database_test(image: BaseImage, command: Sequence[str]) -> str:
    """Return a shell command that checks a database server, or "" if none is sure to work."""
    return "" if any(map(_MAY_CHANGE_PORT.search, command)) else _DATABASE_TESTS.get(image.name, "")


def choose_http_test(image: BaseImage, port: int) -> str:
    """Return a shell command that checks a web server, or "" if none is sure to work."""
    default = _WGET if "alpine" in image.reference.rpartition(":")[2] else ""
    return _HTTP_TESTS.get(image.name, default).replace("PORT", str(port))
