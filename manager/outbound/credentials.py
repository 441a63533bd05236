"""Parse HTTP credentials from a user-provided secret in one of these formats.

Authorization: Bearer abc      headers, one per line
user:password                  basic authentication
abc                            a bare token, optionally after `Bearer` or `Basic`
https://hooks.example/abc      a URL that is itself a secret
-----BEGIN CERTIFICATE-----    CA certificates to verify the server with
"""

from __future__ import annotations

import re
from base64 import b64encode
from codecs import BOM_UTF16_BE, BOM_UTF16_LE
from collections.abc import Callable, Iterator, Mapping
from typing import Final

from cryptography import x509
from msgspec import Struct

from manager.state.core.query import View
from manager.state.queries.secret_versions import find_secret
from skep.api.errors import InvalidArgument
from skep.api.labels.value_types import URL_PATTERN

MAX_HEADERS: Final = 20
MAX_LINE_LENGTH: Final = 8000

_PEM_BEGIN, _PEM_END = "-----BEGIN CERTIFICATE-----", "-----END CERTIFICATE-----"
_URL = re.compile(URL_PATTERN)
# Without a space after the colon, only a well-known name distinguishes a header from a password.
_HEADER = re.compile(
    r"([a-z0-9_-]++):[ \t]++(.+)|(authorization|x-[a-z0-9_-]++):(.+)", re.IGNORECASE
)
_TOKEN = re.compile(r"(?:(bearer|basic) ++)?([!-9;-~]++)", re.IGNORECASE)
_RESERVED_HEADERS: Final = frozenset(
    {"connection", "content-length", "content-type", "transfer-encoding"}
)
_AUTHORIZATION: Final = "Authorization"
_MIN_REDACTED_LENGTH: Final = 4


class HttpCredentials(Struct, frozen=True, kw_only=True):
    """Request headers, trusted CA certificates, and an optional secret URL.

    `ca_certificates` is in PEM. If it is empty, the system's trust store is used.
    """

    headers: tuple[tuple[str, str], ...] = ()
    ca_certificates: str = ""
    url: str = ""

    def __repr__(self) -> str:
        return "HttpCredentials(...)"  # must not reveal the credentials

    def redact(self, text: str) -> str:
        """Remove header values from a server's response, which may quote them."""
        for _, value in self.headers:
            secret = value.split()[-1]
            if len(secret) >= _MIN_REDACTED_LENGTH:
                text = text.replace(secret, "***")
        return text


NO_CREDENTIALS: Final = HttpCredentials()


def is_http_url(text: str) -> bool:
    """Return whether a string is an HTTP or HTTPS URL."""
    return _URL.fullmatch(text) is not None


def parse_credentials(data: bytes, *, may_have_url: bool = False) -> HttpCredentials:
    """Return the credentials in a secret. Errors: ValueError, which never quotes the content."""
    lines, certificates = _split_certificates(_decode(data))
    headers: dict[str, tuple[str, str]] = {}
    url = ""
    for line_number, line in lines:
        if not is_http_url(line):
            name, value = _parse_header(line_number, line)
            if name.lower() in headers:
                raise ValueError(f"line {line_number} sets a header that an earlier line has set")
            headers[name.lower()] = name, value
        elif url or not may_have_url:
            raise ValueError(f"line {line_number}: the secret may not have this address")
        else:
            url = line
    if len(headers) > MAX_HEADERS:
        raise ValueError(f"it has {len(headers)} headers; the limit is {MAX_HEADERS}")
    if not (headers or certificates or url):
        raise ValueError("it has neither credentials nor a certificate")
    return HttpCredentials(
        headers=tuple(headers.values()), ca_certificates="".join(certificates), url=url
    )


def _decode(data: bytes) -> str:
    is_utf16 = data.startswith((BOM_UTF16_LE, BOM_UTF16_BE))  # PowerShell writes UTF-16 files
    try:
        return data.decode("utf-16" if is_utf16 else "utf-8-sig")
    except UnicodeDecodeError:
        raise ValueError("it is not text; a certificate must be in PEM") from None


def _split_certificates(text: str) -> tuple[list[tuple[int, str]], list[str]]:
    """Split the text into credential lines (with their line numbers) and PEM certificates.

    Blank lines and comments are dropped.
    """
    lines: list[tuple[int, str]] = []
    certificates: list[str] = []
    block: list[str] = []
    for line_number, line in _iter_lines(text):
        if block or line == _PEM_BEGIN:
            block.append(line)
            if line == _PEM_END:
                certificates.append(_parse_certificate(line_number, block))
                block = []
        elif line.startswith("-----BEGIN"):
            raise ValueError(f"line {line_number}: only certificates of authorities may be in PEM")
        elif not line.startswith(("subject=", "issuer=")):  # printed by `openssl x509`
            lines.append((line_number, line))
    if block:
        raise ValueError("its last certificate is incomplete")
    return lines, certificates


def _iter_lines(text: str) -> Iterator[tuple[int, str]]:
    for line_number, line in enumerate(re.split(r"\r\n?|\n", text), start=1):
        if not line.lstrip().startswith("#"):
            # Concatenated files may lack a trailing newline, and may each start with a BOM.
            parts = (
                part.strip().strip("\ufeff")
                for part in re.split(f"({_PEM_BEGIN}|{_PEM_END})", line)
            )
            yield from ((line_number, part) for part in parts if part)


def _parse_certificate(last_line_number: int, lines: list[str]) -> str:
    pem = "\n".join([*lines, ""])
    try:
        x509.load_pem_x509_certificate(pem.encode("ascii"))
    except (ValueError, x509.InvalidVersion):
        raise ValueError(
            f"the certificate that ends in line {last_line_number} is invalid"
        ) from None
    return pem


def _parse_header(line_number: int, line: str) -> tuple[str, str]:
    if len(line) > MAX_LINE_LENGTH:
        raise ValueError(f"line {line_number} has more than {MAX_LINE_LENGTH} characters")
    if not line.replace("\t", " ").isprintable():
        raise ValueError(f"line {line_number} has a control character")
    if header := _HEADER.fullmatch(line):
        name = header[1] or header[3]
        if name.lower() in _RESERVED_HEADERS:
            raise ValueError(f"line {line_number} sets a header that Skep sets itself")
        return name, header[2] or header[4]
    if token := _TOKEN.fullmatch(line):
        return _AUTHORIZATION, f"{(token[1] or 'bearer').capitalize()} {token[2]}"
    user, _, password = line.partition(":")
    if not password or " " in user:
        raise ValueError(f"line {line_number} is not `Name: value`, `user:password` or a token")
    return _AUTHORIZATION, f"Basic {b64encode(line.encode()).decode()}"


def read_credentials(
    view: View,
    labels: Mapping[str, str],
    name: str,
    parse: Callable[[bytes], HttpCredentials] = parse_credentials,
) -> HttpCredentials:
    """Return the credentials in a secret, empty if `name` is "". Errors: InvalidArgument."""
    if not name:
        return NO_CREDENTIALS
    secret = find_secret(view, labels, name)
    if secret is None:
        raise InvalidArgument(f"secret not found: {name}")
    try:
        return parse(secret.spec.Data)
    except ValueError as error:
        raise InvalidArgument(f"cannot use secret {name}: {error}") from None
