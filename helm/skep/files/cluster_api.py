"""The cluster's Docker API, for the chart's scripts that run outside of managers."""

from __future__ import annotations

import http.client
import json
import ssl
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any

_TIMEOUT_S = 20.0


class Cluster:
    """The API at host:port; certificates is a directory with ca.pem, cert.pem and key.pem."""

    def __init__(self, address: str, certificates: Path) -> None:
        self._address = address
        self._context = ssl.create_default_context(cafile=str(certificates / "ca.pem"))
        self._context.load_cert_chain(certificates / "cert.pem", certificates / "key.pem")

    @contextmanager
    def open(self, target: str, headers: Mapping[str, str]) -> Iterator[http.client.HTTPResponse]:
        """Lend the answer to a GET, to be read in pieces. Errors: OSError, also for a refusal."""
        with closing(self._connect()) as connection:
            connection.request("GET", target, headers=headers)
            answer = connection.getresponse()
            if answer.status >= http.HTTPStatus.BAD_REQUEST:
                raise OSError(f"GET {target}: {answer.status}: {answer.read().decode()}")
            yield answer

    def _connect(self) -> http.client.HTTPSConnection:
        return http.client.HTTPSConnection(self._address, timeout=_TIMEOUT_S, context=self._context)

    def ask(self, method: str, target: str, body: object = None) -> Any:
        """Return the JSON that is answered. Errors: OSError, also for a refusal."""
        connection = self._connect()
        try:
            content = None if body is None else json.dumps(body)
            connection.request(method, target, content, {"Content-Type": "application/json"})
            answer = connection.getresponse()
            found = json.loads(answer.read() or b"null")
        finally:
            connection.close()
        if answer.status >= http.HTTPStatus.BAD_REQUEST:
            raise OSError(f"{method} {target}: {answer.status}: {found}")
        return found
