"""A blocking client for the API: JSON calls, streamed responses, and hijacked connections."""

from __future__ import annotations

import argparse
import atexit
import sys
import threading
import time
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing, contextmanager
from contextvars import ContextVar
from http.client import HTTPException, HTTPResponse, IncompleteRead
from itertools import chain
from pathlib import Path
from typing import TypedDict, TypeVar, Unpack
from urllib.parse import quote, urlencode

import msgspec

from skep.api.errors import InvalidArgument, SkepError, Unavailable
from skep.api.reasons.errors import parse_error_message
from skep.client.connection.resolve import resolve_endpoint
from skep.client.connection.stream import DaemonStream, suggest_tls_setting
from skep.client.connection.token import build_token_headers
from skep.client.connection.transport import RelayNotFound, Transport
from skep.client.core.endpoint import Endpoint
from skep.process.version import installed_version

T = TypeVar("T")

DEFAULT_TIMEOUT_S = 60.0
_NOTICE_DELAY_S = 5.0
_MAX_IDLE_S = 3.0  # short, since only GETs are retried if the server closed an idle connection
_CHUNK_BYTES = 1 << 20
_MAX_ERROR_BYTES = 1 << 20
_default_timeout_s = ContextVar("default_timeout_s", default=DEFAULT_TIMEOUT_S)
_clients: weakref.WeakSet[ApiClient] = weakref.WeakSet()


class ErrorResponse(SkepError):
    """The server responded with an error; the message comes from the server."""

    def __init__(self, message: str, http_status: int) -> None:
        super().__init__(message)
        self.http_status = http_status
        self.reasons = parse_error_message(message)


class RequestOptions(TypedDict, total=False):
    """The optional parts of a request."""

    query: Mapping[str, object]
    """None omits a parameter, a list repeats it, and a mapping is sent as JSON."""
    body: object
    """Bytes are sent as they are, an iterator of bytes in chunks, and anything else as JSON."""
    headers: Mapping[str, str]
    timeout_s: float | None
    """The read timeout; None for no limit."""


class ApiClient:
    """The API of one daemon or manager. Threads may share a client.

    Errors:  ErrorResponse for a status of 400 or higher; Unavailable if the connection fails;
             another SkepError if a retry cannot help, as with a wrong certificate.
    """

    def __init__(
        self,
        endpoint: Endpoint,
        headers: Mapping[str, str] | None = None,
        open_transport: Callable[[], Transport] | None = None,
    ) -> None:
        """Create a client that adds `headers` to each request.

        open_transport:  connects to the daemon, in place of the transport that `endpoint` names.
        """
        self._open_transport = open_transport
        self.endpoint = endpoint
        self._headers = headers or {}
        self._ssh_relay = "docker"
        self._has_sent = False
        self._idle: tuple[DaemonStream, float] | None = None
        """The last connection and when it went idle. Reusing it avoids a handshake or login."""
        self._lock = threading.Lock()
        _clients.add(self)

    def get(self, path: str, response_type: type[T], **options: Unpack[RequestOptions]) -> T:
        """Send a GET request, and return the decoded response."""
        return self._decode(self.call("GET", path, **options), response_type)

    def post(self, path: str, response_type: type[T], **options: Unpack[RequestOptions]) -> T:
        """Send a POST request, and return the decoded response."""
        return self._decode(self.call("POST", path, **options), response_type)

    def delete(self, path: str, response_type: type[T], **options: Unpack[RequestOptions]) -> T:
        """Send a DELETE request, and decode the response."""
        return self._decode(self.call("DELETE", path, **options), response_type)

    def call(self, method: str, path: str, **options: Unpack[RequestOptions]) -> bytes:
        """Send a request, and return the response's body."""
        with self.open(method, path, **options) as response:
            return response.read()

    @contextmanager
    def open(
        self, method: str, path: str, **options: Unpack[RequestOptions]
    ) -> Iterator[HTTPResponse]:
        """Send a request, and yield the response. Use `read_chunks` to detect a truncated body."""
        with self._announce_first_wait():
            stream, response = self._send_until_admitted(method, path, options)
        is_reusable = False
        try:
            check_status(response)
            yield response
            is_reusable = response.isclosed() and not response.will_close
        except ErrorResponse:
            is_reusable = response.isclosed() and not response.will_close
            raise
        except HTTPException as error:
            raise Unavailable(f"incomplete response from {self.endpoint}") from error
        finally:
            if unused := self._swap_idle(stream) if is_reusable else stream:
                unused.close()

    def stream(
        self, path: str, line_type: type[T], method: str = "GET", **options: Unpack[RequestOptions]
    ) -> Iterator[T]:
        """Yield the decoded lines of a response as they arrive. No time-out by default."""
        for line in self.stream_lines(path, method, **options):
            yield self._decode(line, line_type)

    def stream_lines(
        self, path: str, method: str = "GET", **options: Unpack[RequestOptions]
    ) -> Iterator[bytes]:
        """Yield each response line as it arrives, without the newline. No timeout by default."""
        options.setdefault("timeout_s", None)
        with self.open(method, path, **options) as response:
            partial_line = b""
            for chunk in read_chunks(response):
                *lines, partial_line = (partial_line + chunk).split(b"\n")
                yield from lines
            if partial_line:
                yield partial_line

    @contextmanager
    def hijack(
        self, method: str, path: str, **options: Unpack[RequestOptions]
    ) -> Iterator[DaemonStream]:
        """Upgrade a connection to a raw stream, which has no time-out."""
        upgrade = {"Connection": "Upgrade", "Upgrade": "tcp"}
        options["headers"] = {**upgrade, **options.get("headers", {})}
        stream, response = self._send(method, path, options, is_upgrade=True)
        with closing(stream):
            check_status(response)
            if response.status != 101:
                raise SkepError(
                    f"{self.endpoint} did not upgrade the connection (status {response.status}): "
                    "a proxy in between must pass upgrades on"
                )
            stream.set_timeout(None)
            yield stream

    def close(self) -> None:
        """Close the idle connection."""
        if stream := self._swap_idle(None):
            stream.close()

    def __del__(self) -> None:
        self.close()

    @contextmanager
    def _announce_first_wait(self) -> Iterator[None]:
        """Name a remote daemon on the terminal if its first response is late, as when it is off."""
        is_first, self._has_sent = not self._has_sent, True
        is_dialled = self.endpoint.scheme != "unix" and self._open_transport is None
        if not (is_first and is_dialled and sys.stderr.isatty()):
            yield
            return
        notice = f"Waiting for an answer from {self.endpoint}\n"
        timer = threading.Timer(_NOTICE_DELAY_S, sys.stderr.write, [notice])
        timer.daemon = True
        timer.start()
        try:
            yield
        finally:
            timer.cancel()

    def _send_until_admitted(
        self, method: str, path: str, options: RequestOptions
    ) -> tuple[DaemonStream, HTTPResponse]:
        """Send a request, retrying until its timeout while an overloaded manager rejects it."""
        timeout_s = options.get("timeout_s") or _default_timeout_s.get()
        deadline_s = time.monotonic() + timeout_s
        while True:
            stream, response = self._send(method, path, options)
            delay_s = _get_retry_after_s(response)
            is_consumed = isinstance(options.get("body"), Iterator)
            if delay_s is None or is_consumed or time.monotonic() + delay_s > deadline_s:
                return stream, response
            stream.close()
            sys.stderr.write(f"Warning: the manager is overloaded: trying again in {delay_s} s\n")
            time.sleep(delay_s)

    def _send(
        self, method: str, path: str, options: RequestOptions, *, is_upgrade: bool = False
    ) -> tuple[DaemonStream, HTTPResponse]:
        """Send a request, and read the head of its response."""
        request = encode_request(self.endpoint, method, path, options, self._headers)
        timeout_s = options.get("timeout_s", _default_timeout_s.get())
        stream = None if is_upgrade else self._swap_idle(None)
        while True:
            is_reused, relay = stream is not None, self._ssh_relay
            stream = stream or DaemonStream(self.endpoint, relay, timeout_s, self._open_transport)
            if is_upgrade:
                stream.read_ahead_bytes = 1
            try:
                stream.set_timeout(timeout_s)
                return stream, exchange(self.endpoint, stream, method, request)
            except BaseException as error:
                stream.close()
                stream = None
                if isinstance(error, RelayNotFound) and relay == "docker":
                    self._ssh_relay = "skep"
                elif not (is_reused and method == "GET" and is_lost_connection(error)):
                    raise

    def _swap_idle(self, stream: DaemonStream | None) -> DaemonStream | None:
        """Cache `stream` for reuse; return the previously cached connection unless it is stale."""
        now_s = time.monotonic()
        with self._lock:
            previous, self._idle = self._idle, None if stream is None else (stream, now_s)
        if previous is not None and now_s - previous[1] > _MAX_IDLE_S:
            previous[0].close()
            return None
        return None if previous is None else previous[0]

    def _decode(self, body: bytes, response_type: type[T]) -> T:
        try:
            return msgspec.json.decode(body, type=response_type)
        except msgspec.ValidationError as error:
            raise SkepError(f"unexpected response from {self.endpoint}: {error}") from error
        except msgspec.DecodeError as error:
            raise Unavailable(f"incomplete response from {self.endpoint}: {error}") from error


def connect(args: argparse.Namespace) -> ApiClient:
    """Return a client for the daemon selected by the command line and Docker's settings."""
    shared: ApiClient | None = getattr(args, "shared_client", None)
    if shared is not None:
        return shared
    endpoint = resolve_endpoint(args)
    return ApiClient(endpoint, build_token_headers(endpoint))


def share_connection(args: argparse.Namespace) -> ApiClient:
    """Return a client that `connect` will return too, so that a wrapped command logs in once."""
    api = args.shared_client = connect(args)
    return api


def connect_socket(path: Path) -> ApiClient:
    """Return a client for the unix socket of a daemon on this machine."""
    return ApiClient(Endpoint("unix", path=str(path)))


@atexit.register
def _close_connections() -> None:
    """Close the idle connections of all clients, so that no ssh process outlives the command."""
    for client in list(_clients):
        client.close()


@contextmanager
def limit_request_timeout(timeout_s: float) -> Iterator[None]:
    """Shorten the default time-out of requests in this block, so that --timeout is honoured."""
    token = _default_timeout_s.set(min(timeout_s, DEFAULT_TIMEOUT_S))
    try:
        yield
    finally:
        _default_timeout_s.reset(token)


def api_path(*segments: object) -> str:
    """Return the path of a route; each segment is quoted, so it may be user input."""
    return "".join(f"/{quote(str(segment), safe='', errors='replace')}" for segment in segments)


def read_chunks(response: HTTPResponse) -> Iterator[bytes]:
    """Yield a response's body as it arrives. Use it within `ApiClient.open`."""
    while chunk := response.read1(_CHUNK_BYTES):
        yield chunk
    if response.length:
        raise IncompleteRead(b"", response.length)


def exchange(
    endpoint: Endpoint, stream: DaemonStream, method: str, request: Iterable[bytes]
) -> HTTPResponse:
    """Send an encoded request, and read the head of its response."""
    for part in request:
        try:
            stream.sendall(part)
        except Unavailable as error:
            if not is_lost_connection(error):
                raise
            break  # read the response anyway: the server or ssh may report why it closed early
    response = HTTPResponse(stream, method=method)  # type: ignore[arg-type] # needs only makefile
    try:
        response.begin()
    except HTTPException as error:
        advice = suggest_tls_setting(endpoint)
        raise Unavailable(f"{endpoint} sent no response{advice}") from error
    return response


def encode_request(
    endpoint: Endpoint,
    method: str,
    path: str,
    options: RequestOptions,
    default_headers: Mapping[str, str],
) -> Iterable[bytes]:
    """Return a request's head and body, in parts. Errors: InvalidArgument."""
    body = options.get("body")
    if isinstance(body, Iterator):
        content, framing = b"", {"Transfer-Encoding": "chunked"}
    else:
        content = (
            body if isinstance(body, bytes) else b"" if body is None else msgspec.json.encode(body)
        )
        framing = {"Content-Length": str(len(content))}
    is_tcp = endpoint.scheme == "tcp"
    headers = {
        "Host": endpoint.authority if is_tcp else "localhost",
        "User-Agent": f"skep/{installed_version()}",
        "Content-Type": "application/json",
        **framing,
        **default_headers,
        **options.get("headers", {}),
    }
    query = _encode_query(options.get("query", {}))
    target = f"{endpoint.path if is_tcp else ''}{path}{'?' if query else ''}{query}"
    lines = [f"{method} {target} HTTP/1.1", *(f"{name}: {text}" for name, text in headers.items())]
    if not all(line.isprintable() for line in lines):
        raise InvalidArgument("a header of the request contains a control character")
    head = "\r\n".join([*lines, "", ""]).encode()
    if isinstance(body, Iterator):
        chunks = (b"%x\r\n%b\r\n" % (len(chunk), chunk) for chunk in body if chunk)
        return chain([head], chunks, [b"0\r\n\r\n"])
    return [head + content]


def _encode_query(query: Mapping[str, object]) -> str:
    parameters = {
        name: msgspec.json.encode(value) if isinstance(value, Mapping | bool) else value
        for name, value in query.items()
        if value is not None
    }
    return urlencode(parameters, doseq=True, errors="replace")


def check_status(response: HTTPResponse) -> None:
    """Raise an ErrorResponse for a status of 400 or higher."""
    if response.status < 400:
        return
    try:
        message = str(msgspec.json.decode(response.read(_MAX_ERROR_BYTES))["message"])
    except (msgspec.DecodeError, HTTPException, KeyError, TypeError):
        message = f"status {response.status}"
    if message == "page not found":  # the server has no such route
        message = f"{message}: the server is not Skep, or is too old for this command; upgrade it"
    raise ErrorResponse(message, response.status)


def _get_retry_after_s(response: HTTPResponse) -> int | None:
    """Return the Retry-After delay of a 503 response; None for other responses."""
    seconds = response.getheader("Retry-After", "")
    is_retryable = response.status == 503 and seconds.isdecimal() and len(seconds) < 6
    return max(int(seconds), 1) if is_retryable else None


def is_lost_connection(error: BaseException) -> bool:
    """Return whether an error is a connection failure other than a timeout."""
    return isinstance(error, Unavailable) and not isinstance(error.__cause__, TimeoutError)
