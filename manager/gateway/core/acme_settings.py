"""The swarm's `skep.acme.*` labels: the ACME directory URL, its CA, and the contact email."""

from __future__ import annotations

import re
from collections.abc import Mapping
from hashlib import sha256
from typing import Final

from msgspec import Struct

from manager.gateway.core.ca_labels import get_swarm_labels, load_root_cas
from manager.state.core.query import View
from skep.api.labels.values import SECRET_OR_CONFIG_NAME, LabelSyntax, parse_label

DIRECTORY: Final = "skep.acme.directory"
EMAIL: Final = "skep.acme.email"
CA: Final = "skep.acme.ca"
LETS_ENCRYPT: Final = "https://acme-v02.api.letsencrypt.org/directory"

_SYNTAX: Final = {
    DIRECTORY: LabelSyntax(
        re.compile(r"https://[A-Za-z0-9._:\[\]-]{1,260}(?:/[!-~]{0,500})?"),
        "write the directory's address as https://HOST/PATH, without a user or password",
    ),
    EMAIL: LabelSyntax(
        re.compile(r"[A-Za-z0-9._+'=-]{1,64}@[A-Za-z0-9.-]{1,253}"),
        "write one address, such as admin@example.com",
    ),
    CA: SECRET_OR_CONFIG_NAME,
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
    labels = get_swarm_labels(view)
    return AcmeSettings(
        directory=_parse_value(labels, DIRECTORY) or LETS_ENCRYPT,
        email=_parse_value(labels, EMAIL),
        ca=load_root_cas(view, CA, _parse_value(labels, CA)),
    )


def check_acme_labels(view: View, labels: Mapping[str, str]) -> None:
    """Validate the swarm's ACME labels that have changed. Errors: InvalidSpec."""
    stored = get_swarm_labels(view)
    for label in _SYNTAX:
        if labels.get(label) != stored.get(label):
            value = _parse_value(labels, label)
            if label == CA:
                load_root_cas(view, CA, value)


def _parse_value(labels: Mapping[str, str], label: str) -> str:
    return parse_label(labels, label, _SYNTAX[label])
