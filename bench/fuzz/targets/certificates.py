"""The data of a secret or config, as the managers search it for certificates."""

from __future__ import annotations

from bench.fuzz.target import Shape, Target
from manager.secrets.core.expiry import find_earliest_validity
from manager.secrets.core.validate import CONFIG_LIMIT_BYTES

_BEGIN = b"-----BEGIN CERTIFICATE-----"

TARGETS = (
    Target(
        name="certificates",
        run=find_earliest_validity,
        limit_bytes=CONFIG_LIMIT_BYTES,
        shapes=(
            Shape(unit=_BEGIN),
            Shape(unit=_BEGIN[:-1]),
            Shape(_BEGIN, b"A"),
            Shape(_BEGIN, b"\\n"),
            Shape(b"\x30\x82", b"\x30\x80"),
        ),
        words=(_BEGIN, b"-----END CERTIFICATE-----", b"MIIB", b"=", b"\\n", b"\xff\xfe", b"\0"),
    ),
)
