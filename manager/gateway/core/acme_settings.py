"""The swarm's `skep.acme.*` labels: the ACME directory URL, its CA, and the contact email."""

from __future__ import annotations

import re
from collections.abc import Mapping
from hashlib import sha256
from typing import Final

from cryptography.hazmat.primitives.serialization import Encoding
from msgspec import Struct

from api.cluster_errors import InvalidSpec
from api.errors import InvalidArgument
from api.label_values import unquote
from manager.core.store.query import View
from manager.core.store.transaction import Transaction
from manager.gateway.core.certificate_label import SECRET_OR_CONFIG_NAME
from manager.gateway.core.labels import label_error
from manager.gateway.core.pem import UnusablePem, read_certificates

DIRECTORY: Final = "skep.acme.directory"
EMAIL: Final = "skep.acme.email"
CA: Final = "skep.acme.ca"
LETS_ENCRYPT: Final = "https://acme-v02.api.letsencrypt.org/directory"

# Maps each label to the pattern of its value and to the hint for an invalid value.
# Error messages never quote the value, which may contain a password.
_PATTERNS: Final = {
    DIRECTORY: (
        re.compile(r"https://[A-Za-z0-9._:\[\]-]{1,260}(?:/[!-~]{0,500})?"),
        "write the directory's address as https://HOST/PATH, without a user or password",
    ),
    EMAIL: (
        re.compile(r"[A-Za-z0-9._+'=-]{1,64}@[A-Za-z0-9.-]{1,253}"),
        "write one address, such as admin@example.com",
    ),
    CA: (SECRET_OR_CONFIG_NAME, "write the name of a secret or config"),
}


class AcmeSettings(Struct, frozen=True, kw_only=True):
    """The parsed labels.

    ca: additional root CAs in PEM, used to verify the TLS certificate of the ACME server.
    """

    directory: str = LETS_ENCRYPT
    email: str = ""
    ca: str = ""

    @property
    def digest(self) -> str:
        """A short hash of the settings."""
        return sha256(f"{self.directory} {self.email} {self.ca}".encode()).hexdigest()[:16]


def load_acme_settings(view: View) -> AcmeSettings:
    """Return the cluster's settings. Errors: InvalidSpec."""
    labels = _get_swarm_labels(view)
    return AcmeSettings(
        directory=_parse_value(labels, DIRECTORY) or LETS_ENCRYPT,
        email=_parse_value(labels, EMAIL),
        ca=_load_root_cas(view, _parse_value(labels, CA)),
    )


def check_acme_labels(view: View, labels: Mapping[str, str]) -> None:
    """Validate the swarm's ACME labels that have changed. Errors: InvalidSpec."""
    stored = _get_swarm_labels(view)
    for label in _PATTERNS:
        if labels.get(label) != stored.get(label):
            value = _parse_value(labels, label)
            if label == CA:
                _load_root_cas(view, value)


def check_acme_ca(tx: Transaction, name: str) -> None:
    """Reject a change of the secret or config `name` that would invalidate `skep.acme.ca`.

    Errors:  InvalidArgument.
    """
    if unquote(_get_swarm_labels(tx).get(CA, "")).lower() == name.lower():
        try:
            _load_root_cas(tx, name)
        except InvalidSpec:
            raise InvalidArgument(
                f"the swarm's label {CA} needs certificates in PEM form in {name}: change the "
                f"label first, or clear it with `skep cluster label {CA}=`"
            ) from None


def _get_swarm_labels(state: View | Transaction) -> Mapping[str, str]:
    return next((cluster.spec.Labels for cluster in state.clusters), {})


def _parse_value(labels: Mapping[str, str], label: str) -> str:
    value = unquote(labels.get(label, ""))
    pattern, hint = _PATTERNS[label]
    if value and not pattern.fullmatch(value):
        raise label_error(label, hint)
    return value


def _load_root_cas(state: View | Transaction, name: str) -> str:
    if not name:
        return ""
    secret_or_config = state.secrets.find(name=name) or state.configs.find(name=name)
    if secret_or_config is None:
        raise label_error(CA, f"there is no secret or config {name}")
    try:
        roots = read_certificates(secret_or_config.spec.Data)
    except UnusablePem as error:
        raise label_error(CA, f"{name} {error}") from None
    return "".join(root.public_bytes(Encoding.PEM).decode() for root in roots)
