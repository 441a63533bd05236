"""The TLS transport.

`ssl.SSLSocket` supports neither half-close nor use from two threads. This transport therefore runs
TLS over memory BIOs, under a lock that is never held while the socket blocks.
"""

from __future__ import annotations

import functools
import ssl
import threading
from contextlib import suppress

from skep.api.errors import InvalidArgument, Unauthenticated
from skep.client.connection.transport import SocketTransport, UnverifiedServer
from skep.client.core.endpoint import Endpoint, TlsFiles

_CHUNK_BYTES = 256 * 1024
_UNKNOWN_ISSUER = 20  # OpenSSL's X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY
_OTHER_CA_ADVICE = (
    "\nIf the cluster has replaced its CA, or the node has another role now, run `skep login` with "
    "a manager's address."
)


class TlsTransport:
    """TLS on a TCP socket."""

    def __init__(self, endpoint: Endpoint, files: TlsFiles, timeout_s: float) -> None:
        self._endpoint = endpoint
        self._is_login = files.ca is not None and "contexts" in files.ca.parts
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        context = _load_context(files)
        self._socket = SocketTransport(endpoint, timeout_s)
        self._plaintext = bytearray()
        self._is_at_end = False
        self._lock = threading.Lock()
        try:
            self._tls = context.wrap_bio(self._incoming, self._outgoing, False, endpoint.host)  # noqa: FBT003
            self._handshake()
        except BaseException:
            self._socket.close()
            raise

    def set_timeout(self, timeout_s: float | None) -> None:
        """See Transport."""
        self._socket.set_timeout(timeout_s)

    def recv(self, max_bytes: int) -> bytes:
        """See Transport."""
        while not self._plaintext and not self._is_at_end:
            self._decrypt(self._socket.recv(_CHUNK_BYTES))
        data = bytes(self._plaintext[:max_bytes])
        del self._plaintext[:max_bytes]
        return data

    def sendall(self, data: bytes) -> None:
        """See Transport."""
        with self._lock:
            self._tls.write(data)
            records = self._outgoing.read()
        self._socket.sendall(records)

    def close_write(self) -> None:
        """Send close_notify, as Go's `CloseWrite` does."""
        with self._lock:
            # `unwrap` also tries to read the daemon's close_notify. It would fail on pending
            # application data, but `_decrypt` always consumes that.
            with suppress(ssl.SSLWantReadError):
                self._tls.unwrap()
            records = self._outgoing.read()
        self._socket.sendall(records)

    def close(self) -> None:
        """See Transport."""
        self._socket.close()

    def _handshake(self) -> None:
        while True:
            try:
                self._tls.do_handshake()
                break
            except ssl.SSLWantReadError:
                self._socket.sendall(self._outgoing.read())
            except ssl.SSLError as error:
                raise self._translate_error(error) from error
            if not (records := self._socket.recv(_CHUNK_BYTES)):
                raise ConnectionError("the connection was closed during the TLS handshake")
            self._incoming.write(records)
        self._socket.sendall(self._outgoing.read())
        if self._incoming.pending:
            self._decrypt(self._incoming.read())

    def _decrypt(self, records: bytes) -> None:
        """Decrypt all complete TLS records into the plaintext buffer."""
        if not records:
            self._is_at_end = True
            return
        with self._lock:
            self._incoming.write(records)
            try:
                while data := self._tls.read(_CHUNK_BYTES):
                    self._plaintext += data
            except ssl.SSLWantReadError:
                return
            except ssl.SSLZeroReturnError:
                pass
            except ssl.SSLError as error:
                raise self._translate_error(error) from error
        self._is_at_end = True

    def _translate_error(self, error: ssl.SSLError) -> Exception:
        reason = (error.reason or str(error)).lower().replace("_", " ")
        if isinstance(error, ssl.SSLCertVerificationError):
            return UnverifiedServer(
                f"cannot verify the certificate of {self._endpoint}: {error.verify_message}"
                + (
                    _OTHER_CA_ADVICE
                    if self._is_login and error.verify_code == _UNKNOWN_ISSUER
                    else ""
                )
            )
        if "alert certificate expired" in reason:
            return Unauthenticated(
                f"{self._endpoint} refuses the client certificate, which has expired: if it comes "
                "from `skep login`, log in again; if it is new, check the server's clock"
            )
        if "alert" in reason and ("certificate" in reason or "unknown ca" in reason):
            return Unauthenticated(
                f"{self._endpoint} needs a client certificate from its authority: {reason}"
            )
        if "wrong version number" in reason:
            return InvalidArgument(f"{self._endpoint} does not use TLS")
        return ConnectionError(f"TLS: {reason}")


@functools.cache
def _load_context(files: TlsFiles) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    try:
        names = str(files.ca)
        if not files.should_verify:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        elif files.ca_pem:
            context.load_verify_locations(cadata=files.ca_pem)
        elif files.ca is None:
            context.load_default_certs()
        else:
            context.load_verify_locations(files.ca)
        if files.certificate is not None:
            names = f"{files.certificate} with the key {files.key or 'in it'}"
            context.load_cert_chain(files.certificate, files.key)
    except OSError as error:
        raise InvalidArgument(f"cannot use the TLS file {names}: {error.strerror}") from error
    return context
