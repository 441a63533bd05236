"""Choose the TLS settings of the daemon's TCP listeners (`--tls`, `--tlsverify`)."""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path

from msgspec import UNSET

from agent.startup.options import DaemonOptions
from agent.startup.origin import Origin
from skep.api.http.server_tls import TlsFiles

DEFAULT_CERT_DIR = Path("/etc/skep")


def choose_tls(options: DaemonOptions, origin: Origin) -> tuple[TlsFiles | None, str]:
    """Return the TLS files (None for plain TCP) and a warning ("" if there is none).

    `origin` holds the legacy behaviours that this node has kept from an earlier release.

    Setting `tlsverify` to either value enables TLS, and clients need a certificate unless it is
    false. For compatibility with release 0.1.0, two configurations start despite a missing file:
    `tlsverify=false` without a certificate, and `tls` without a CA file.
    """
    if options.tlsverify is UNSET and options.tls is not True:
        return None, ""
    files = TlsFiles(
        cert=Path(options.tlscert or DEFAULT_CERT_DIR / "cert.pem"),
        key=Path(options.tlskey or DEFAULT_CERT_DIR / "key.pem"),
        ca=Path(options.tlscacert or DEFAULT_CERT_DIR / "ca.pem"),
        verify=options.tlsverify is not False,
    )
    if options.tlsverify is False and options.tls is not True and _is_missing(files.cert):
        return None, f"tlsverify: there is no certificate {files.cert}, so TCP has no TLS"
    if options.tlsverify is True and not options.tlscacert and _is_missing(files.ca):
        return replace(files, ca=None), ""  # without a CA, clients must log in to authenticate
    if options.tlsverify is UNSET and _is_missing(files.ca):
        reason = f"tls: there is no CA file {files.ca} to verify clients"
        if origin.allows_anonymous_tls:
            return replace(files, verify=False), (
                f"{reason}, so any client of the TCP port has root access, as with "
                'Skep 0.1.0: set tlscacert, or "tlsverify": false'
            )
        return replace(files, ca=None), (
            f"{reason}, so the TCP port refuses all who have not logged in: set tlscacert, or "
            '"tlsverify": false to accept clients without a certificate'
        )
    return files, ""


def _is_missing(path: Path | None) -> bool:
    """Return whether a file does not exist. Other errors are reported when the file is loaded."""
    try:
        os.lstat(path or "")
    except OSError as error:
        return isinstance(error, FileNotFoundError)
    return False
