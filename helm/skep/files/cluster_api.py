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
        self._context.verify_flags &= ~ssl.VERIFY_X509_STRICT  # many CAs have no key usage
        self._context.load_cert_chain(certificates / "cert.pem", certificates / "key.pem")

    @contextmanager
    def open(self, target: str, headers: Mapping[str, str]) -> Iterator[http.client.HTTPResponse]:
        """Yield the streamed response to a GET. Errors: OSError, also for an error status."""
        with closing(self._connect()) as connection:
            connection.request("GET", target, headers=headers)
            response = connection.getresponse()
            if response.status >= http.HTTPStatus.BAD_REQUEST:
                raise OSError(f"GET {target}: {response.status}: {response.read().decode()}")
            yield response

    def _connect(self) -> http.client.HTTPSConnection:
        return http.client.HTTPSConnection(self._address, timeout=_TIMEOUT_S, context=self._context)

    def request(self, method: str, target: str, body: object = None) -> Any:
        """Return the JSON response to a request. Errors: OSError, also for an error status."""
        connection = self._connect()
        try:
            content = None if body is None else json.dumps(body)
            connection.request(method, target, content, {"Content-Type": "application/json"})
            response = connection.getresponse()
            result = json.loads(response.read() or b"null")
        finally:
            connection.close()
        if response.status >= http.HTTPStatus.BAD_REQUEST:
            raise OSError(f"{method} {target}: {response.status}: {result}")
        return result
