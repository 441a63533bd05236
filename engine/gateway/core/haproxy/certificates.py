"""Normalize TLS certificates for HAProxy, and build the commands that load and unload them."""

from __future__ import annotations

import hashlib
import re
from typing import Final

from msgspec import Struct

from engine.gateway.core.haproxy.validation import HOST_NAME
from skep.api.types.networking.gateway import MAX_CERTIFICATE_NAMES, MAX_PEM_BYTES, HostCertificate

CERTIFICATE_LIST: Final = "certificates.list"
_PEM_BLOCK = re.compile(
    rb"-----BEGIN (CERTIFICATE|(?:RSA |EC )?PRIVATE KEY)-----([A-Za-z0-9+/=\s]++)-----END \1-----"
)


class NormalizedCertificate(Struct, frozen=True, kw_only=True):
    """A certificate whose PEM text contains only the key and the chain.

    The text has no empty lines, since an empty line ends a payload in HAProxy's runtime API.
    """

    id: str
    names: tuple[str, ...]
    pem: str

    def __repr__(self) -> str:
        return f"NormalizedCertificate(names={self.names})"

    @property
    def crt_list_line(self) -> str:
        """The certificate's line in the crt-list of port 443."""
        return " ".join((certificate_path(self.id), *self.names))


def compute_certificate_id(certificate: HostCertificate) -> str:
    """Return a hash of the certificate's PEM data and host names."""
    return hashlib.sha256(repr(certificate.names).encode() + certificate.pem).hexdigest()[:32]


def certificate_path(certificate_id: str) -> str:
    """Return a certificate's path in the proxy's directory, which is also its name in HAProxy."""
    return f"certificates/{certificate_id}.pem"


def normalize(certificate: HostCertificate) -> NormalizedCertificate:
    """Return the certificate in HAProxy's form. Errors: ValueError, with the reason."""
    names = certificate.names
    if not 0 < len(names) <= MAX_CERTIFICATE_NAMES or not all(map(HOST_NAME.fullmatch, names)):
        raise ValueError(f"it needs 1 to {MAX_CERTIFICATE_NAMES} valid host names")
    blocks = [
        (kind.decode(), "".join(body.decode().split()))
        for kind, body in _PEM_BLOCK.findall(certificate.pem)
    ]
    if {kind == "CERTIFICATE" for kind, _ in blocks} != {True, False}:
        raise ValueError("it needs a certificate and an unencrypted private key in PEM form")
    lines = []
    for kind, body in blocks:
        rows = (body[start : start + 64] for start in range(0, len(body), 64))
        lines += [f"-----BEGIN {kind}-----", *rows, f"-----END {kind}-----"]
    pem = "\n".join(lines) + "\n"
    if len(pem) > MAX_PEM_BYTES:
        raise ValueError(f"it has more than {MAX_PEM_BYTES} bytes")
    return NormalizedCertificate(id=compute_certificate_id(certificate), names=names, pem=pem)


def build_load_commands(certificate: NormalizedCertificate) -> list[str]:
    """Return the commands that load a certificate. The last response contains "Success!"."""
    path = certificate_path(certificate.id)
    return [
        f"new ssl cert {path}",
        f"set ssl cert {path} <<\n{certificate.pem}",
        f"commit ssl cert {path}",
        f"add ssl crt-list {CERTIFICATE_LIST} <<\n{certificate.crt_list_line}\n",
    ]


def build_unload_commands(certificate_id: str) -> list[str]:
    """Return the commands that remove a certificate, even if it is only partially loaded."""
    path = certificate_path(certificate_id)
    return [
        f"abort ssl cert {path}",
        f"del ssl crt-list {CERTIFICATE_LIST} {path}",
        f"del ssl cert {path}",
    ]


def parse_certificate_ids(response: str) -> set[str]:
    """Return the certificate ids in the response to a `show ssl` command."""
    return set(re.findall(r"certificates/([0-9a-f]+)\.pem", response))
