"""Notation's trusted identities: attributes that the subject of a certificate must have.

Source:  Notary Project specifications 1.1, trust-store-trust-policy.md; RFC 4514.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from cryptography import x509
from cryptography.x509.oid import NameOID

from skep.api.errors import InvalidArgument
from skep.signatures.core.decoding import X509_ERRORS

ANY_IDENTITY = "*"

_PREFIX = "x509.subject:"
_ATTRIBUTE = re.compile(r"(?:\\.|[^,])+")  # a backslash escapes a comma
_EXTRA_NAMES = {
    "S": NameOID.STATE_OR_PROVINCE_NAME,
    "E": NameOID.EMAIL_ADDRESS,
    "POSTALCODE": NameOID.POSTAL_CODE,
    "SERIALNUMBER": NameOID.SERIAL_NUMBER,
}
_REQUIRED = {NameOID.COUNTRY_NAME, NameOID.STATE_OR_PROVINCE_NAME, NameOID.ORGANIZATION_NAME}
_EXAMPLE = '"C=US, ST=WA, O=Example"'


def parse_identity(text: str) -> list[x509.NameAttribute[str | bytes]]:
    """Parse a subject, with or without the prefix `x509.subject:`. Errors: InvalidArgument."""
    attributes: list[x509.NameAttribute[str | bytes]] = []
    for part in _ATTRIBUTE.findall(text.strip().removeprefix(_PREFIX)):
        name, _, value = part.partition("=")
        try:
            attributes += x509.Name.from_rfc4514_string(
                f"{name.strip().upper()}={value.strip()}", _EXTRA_NAMES
            )
        except X509_ERRORS:
            raise InvalidArgument(f"{text!r} is not a subject such as {_EXAMPLE}") from None
    oids = {attribute.oid for attribute in attributes}
    if len(oids) < len(attributes):
        raise InvalidArgument(f"{text!r} repeats an attribute: list each identity separately")
    if not oids >= _REQUIRED:
        raise InvalidArgument(f"{text!r} must have C, ST and O, as in {_EXAMPLE}")
    return attributes


def is_trusted_subject(subject: x509.Name, identities: Sequence[str]) -> bool:
    """Return whether a subject has all attributes of an identity, and no other values for them."""
    return ANY_IDENTITY in identities or any(
        all(subject.get_attributes_for_oid(item.oid) == [item] for item in parse_identity(identity))
        for identity in identities
    )
