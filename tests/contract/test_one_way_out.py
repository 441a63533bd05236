"""Only `api/outbound` makes HTTP sessions and clients' TLS contexts, and reads proxy settings."""

from __future__ import annotations

import re
import tomllib
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
CONSTRUCTORS = re.compile(
    r"\b(ClientSession|TCPConnector|UnixConnector|create_default_context|SSLContext|urlopen"
    r"|OpenerDirector|build_opener|HTTPS?Connection|PoolManager|Urllib3Fetcher|HTTPAdapter"
    r"|read_proxies|getproxies|aiohttp\.request|requests\.(Session|get|post|put|request))\("
    r"|^\s*(import|from) (httpx|urllib3|urllib\.request)\b",
    re.MULTILINE,
)
INTERNAL = {
    "skep/pki/ssl_context.py": "mutual TLS between the cluster's nodes",
    "skep/client/connection/tls.py": "the client's connection to its daemon",
    "skep/postgres_member/calls.py": "mutual TLS between a PostgreSQL group's containers",
    "skep/transport/tls_sockets.py": "a context that makes no connection",
}


@pytest.fixture(scope="module")
def sources() -> dict[str, str]:
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text())
    return {
        str(path.relative_to(ROOT)): path.read_text()
        for package in settings["tool"]["importlinter"]["root_packages"]
        for path in (ROOT / package).rglob("*.py")
        if "node_modules" not in path.parts
    }


def test_no_other_module_builds_a_session_or_a_tls_context(sources):
    builders = {path for path, text in sources.items() if CONSTRUCTORS.search(text)}

    assert {path for path in builders if not path.startswith("skep/api/outbound/")} <= set(INTERNAL)
    assert {"skep/api/outbound/session.py", "skep/api/outbound/tls.py"} <= builders
