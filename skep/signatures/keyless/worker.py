"""The child process: answers each `SigstoreRequest` on stdin, one per line, until stdin closes."""

from __future__ import annotations

import os
import sys
from pathlib import Path

import msgspec
from cryptography import x509
from sigstore._internal.trust import RekorKeyring
from sigstore.errors import CertValidationError, VerificationError
from sigstore.models import Bundle, TransparencyLogEntry, TrustedRoot
from sigstore.verify import Verifier
from sigstore_models.trustroot import v1 as trustroot_v1

from skep.signatures.core.cosign import IN_TOTO_PAYLOAD
from skep.signatures.core.errors import VerificationUnavailable
from skep.signatures.core.keyless import BundleCheck, SigstoreRequest, SigstoreResponse
from skep.signatures.keyless.tuf_cache import fetch_trusted_root


class _PinnedCertificatePolicy:
    """A `sigstore` policy that accepts only the certificate matched by the parent process."""

    def __init__(self, der: bytes) -> None:
        self._certificate = x509.load_der_x509_certificate(der)

    def verify(self, cert: x509.Certificate) -> None:
        if cert != self._certificate:
            raise VerificationError("the bundle has more than one certificate")


class _PromiseOnlyLogEntry(TransparencyLogEntry):
    """A tag-format Rekor entry, verified by its signed entry timestamp (SET), as cosign does."""

    def _verify(self, keyring: RekorKeyring) -> None:
        self._verify_set(keyring)


def handle_sigstore_request(request: SigstoreRequest) -> SigstoreResponse:
    """Obtain the trusted root, and verify each bundle against it."""
    root, warning = request.instance.TrustedRoot, ""
    try:
        if not root:
            root, warning = fetch_trusted_root(
                request.instance, Path(request.cache_dir), request.now_s
            )
        verifier = Verifier(trusted_root=TrustedRoot(trustroot_v1.TrustedRoot.from_json(root)))
    except VerificationUnavailable as error:
        return SigstoreResponse(error=error.message)
    except Exception as error:  # the library has no common base for its errors
        return SigstoreResponse(error=f"Sigstore's trusted root is unusable: {error}")
    reasons = [_find_rejection_reason(verifier, check) for check in request.checks]
    return SigstoreResponse(reasons=reasons, warning=warning)


def _find_rejection_reason(verifier: Verifier, check: BundleCheck) -> str | None:
    try:
        bundle = Bundle.from_json(check.bundle)
        policy = _PinnedCertificatePolicy(check.certificate)
        if not check.is_dsse:
            # If a later release ignores this attribute, it rejects the entry's placeholder proof.
            bundle._log_entry = _PromiseOnlyLogEntry(bundle.log_entry._inner)  # noqa: SLF001
            verifier.verify_artifact(check.payload, bundle, policy)
        elif verifier.verify_dsse(bundle, policy) != (IN_TOTO_PAYLOAD, check.payload):
            return "the bundle has more than one payload"
    except CertValidationError as error:
        detail = str(error).partition(": ")[2]
        return f"its certificate is not valid under the trusted root ({detail})"
    except Exception as error:  # malformed bundles raise errors of many kinds
        return " ".join(str(error).split()) or type(error).__name__
    return None


def _main() -> None:
    responses = os.fdopen(os.dup(sys.stdout.fileno()), "wb")
    # Discard the library's output, which could be mistaken for a response or fill an unread pipe.
    with Path(os.devnull).open("wb") as null:
        os.dup2(null.fileno(), sys.stdout.fileno())
        os.dup2(null.fileno(), sys.stderr.fileno())
    for line in sys.stdin.buffer:
        request = msgspec.json.decode(line, type=SigstoreRequest)
        responses.write(msgspec.json.encode(handle_sigstore_request(request)) + b"\n")
        responses.flush()


if __name__ == "__main__":
    _main()
