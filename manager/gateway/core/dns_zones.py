"""Parse the secret of the label `skep.acme.dns`: DNS zones, their credentials and wildcards.

The secret is TOML. Errors never quote it, except for valid DNS names and misspelled keys.
"""

from __future__ import annotations

import re
import tomllib
from base64 import b64decode
from collections import Counter
from collections.abc import Set
from difflib import get_close_matches
from ipaddress import IPv6Address
from typing import Annotated, Final

import msgspec
from msgspec import Meta, Struct
from msgspec.structs import replace

from manager.gateway.core.dns_providers import PROVIDER_OPTIONS
from skep.api.env_files import decode_text
from skep.api.errors import InvalidArgument

RFC2136: Final = "rfc2136"
MAX_WILDCARDS: Final = 20

_MAX_BYTES: Final = 64 << 10
_CHALLENGE_LABEL: Final = "_acme-challenge"
_MAX_NAME_LENGTH: Final = 253 - len(f"{_CHALLENGE_LABEL}.")
_LABEL: Final = r"[a-z0-9_](?:[a-z0-9_-]{0,61}[a-z0-9_])?"
_NAME: Final = re.compile(rf"{_LABEL}(?:\.{_LABEL})*")
_SERVER: Final = re.compile(r"(?:([\w.-]{1,253})|\[([0-9a-f:.]{2,45})\])(?::(\d{1,5}))?", re.ASCII)
_KEY: Final = re.compile(r"[a-z_-]{1,20}")
_TSIG_ALGORITHMS: Final = ("hmac-sha256", "hmac-sha384", "hmac-sha512")
_RFC2136_OPTIONS: Final = ("server", "key_name", "key_secret")


class DnsZone(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A zone in which Skep may add and remove TXT values.

    options:        the provider's settings and credentials.
    delegated_name: the name in this zone to which each wildcard's challenge name is a CNAME.
    name_servers:   the servers that must have a value; by default, those of the NS records.
    delay_s:        the wait after that, for the other sites of anycast servers.
    """

    name: str
    wildcards: tuple[str, ...]
    provider: str
    options: dict[str, str | int | bool] = {}
    delegated_name: str = ""
    name_servers: Annotated[tuple[str, ...], Meta(max_length=16)] = ()
    ttl_s: Annotated[int, Meta(ge=1, le=86400)] = msgspec.field(default=60, name="ttl")
    delay_s: Annotated[int, Meta(ge=0, le=3600)] = msgspec.field(default=10, name="delay")

    def __repr__(self) -> str:
        return f"DnsZone(name={self.name!r})"

    def get_record_name(self, wildcard: str) -> str:
        """Return the name of the TXT record for a wildcard and its apex.

        No CNAME is followed, because a wildcard CNAME also answers for the challenge name.
        """
        return self.delegated_name or get_challenge_name(wildcard)


class _ZonesFile(Struct, forbid_unknown_fields=True):
    zone: Annotated[tuple[DnsZone, ...], Meta(min_length=1)]


def get_challenge_name(wildcard: str) -> str:
    """Return the name that the CA looks up."""
    return _CHALLENGE_LABEL + wildcard.removeprefix("*")


def parse_zones(data: bytes) -> tuple[DnsZone, ...]:
    """Return the zones of a secret, with their names in lower case. Errors: ValueError."""
    zones = []
    for number, zone in enumerate(_decode(data).zone, 1):
        try:
            zones.append(_normalize_provider(_normalize_names(zone)))
        except ValueError as error:
            raise ValueError(f"zone {number}: {error}") from None
    counts = Counter(wildcard for zone in zones for wildcard in zone.wildcards)
    if len(counts) > MAX_WILDCARDS:
        raise ValueError(f"it has {len(counts)} wildcards; the limit is {MAX_WILDCARDS}")
    if repeated := [wildcard for wildcard, count in counts.items() if count > 1]:
        raise ValueError(f"it lists {repeated[0]} more than once")
    return tuple(zones)


def parse_server(text: str) -> tuple[str, int]:
    """Return the host and port of a name server. Errors: ValueError."""
    try:
        return str(IPv6Address(text)), 53
    except ValueError:
        match = _SERVER.fullmatch(text.strip().lower())
    if match is None or not 0 < (port := int(match[3] or 53)) < 65536:
        raise ValueError("write a name server as HOST, HOST:PORT or [IPV6]:PORT")
    return match[1] or match[2], port


def _decode(data: bytes) -> _ZonesFile:
    if len(data) > _MAX_BYTES:
        raise ValueError(f"it is larger than {_MAX_BYTES} bytes")
    try:
        return msgspec.convert(tomllib.loads(decode_text(data)), _ZonesFile)
    except InvalidArgument as error:
        raise ValueError(error.message) from None
    except msgspec.ValidationError as error:
        reason = re.sub(r"(?s)(?<=unknown field) `(.*?)`(?= - at `\$|\Z)", _hide_key, str(error))
        raise ValueError(
            f"{reason}: write a [[zone]] with name, wildcards, provider and options"
        ) from None
    except (ValueError, RecursionError) as error:
        position = re.search(r" \(at line \d+, column \d+\)$", str(error))
        raise ValueError(f"it is not valid TOML{position[0] if position else ''}") from None


def _hide_key(match: re.Match[str]) -> str:
    """Omit an unknown key that may be a misplaced credential."""
    return match[0] if _KEY.fullmatch(match[1]) else ""


def _normalize_names(zone: DnsZone) -> DnsZone:
    name = _parse_name(zone.name, "name")
    if not zone.wildcards:
        raise ValueError("it has no wildcards")
    if not all(wildcard.strip().startswith("*.") for wildcard in zone.wildcards):
        raise ValueError("each of its wildcards must begin with `*.`; it covers its apex too")
    wildcards = tuple(f"*.{_parse_name(text.strip()[2:], 'a wildcard')}" for text in zone.wildcards)
    delegated_name = zone.delegated_name and _parse_name(zone.delegated_name, "delegated_name")
    for record in [delegated_name] if delegated_name else wildcards:
        if not f".{record}".endswith(f".{name}"):
            raise ValueError(f"{record} is outside the zone {name}")
    for server in zone.name_servers:
        parse_server(server)
    return replace(zone, name=name, wildcards=wildcards, delegated_name=delegated_name)


def _parse_name(text: str, subject: str) -> str:
    name = text.strip().lower().removesuffix(".")
    if len(name) > _MAX_NAME_LENGTH or not _NAME.fullmatch(name):
        raise ValueError(f"{subject} is not a DNS name in ASCII, such as example.com")
    return name


def _normalize_provider(zone: DnsZone) -> DnsZone:
    provider = zone.provider.strip().lower()
    # The manual of dns-lexicon spells an option both as auth_token and as --auth-token.
    options = {key.lstrip("-").replace("-", "_"): value for key, value in zone.options.items()}
    if provider == RFC2136:
        options["key_algorithm"] = str(options.get("key_algorithm", _TSIG_ALGORITHMS[0])).lower()
        _check_rfc2136_options({key: str(value) for key, value in options.items()})
    else:
        _check_provider(provider, options.keys())
    return replace(zone, provider=provider, options=options)


def _check_provider(provider: str, option_names: Set[str]) -> None:
    if provider not in PROVIDER_OPTIONS:
        names = [RFC2136, *PROVIDER_OPTIONS]
        similar = get_close_matches(provider, names, n=1, cutoff=0.8)
        hint = f"did you mean {similar[0]}?" if similar else f"use one of {', '.join(names)}"
        raise ValueError(f"its provider is not supported: {hint}")
    known = PROVIDER_OPTIONS[provider].split()
    if not option_names or not option_names <= set(known):
        raise ValueError(f"{provider} needs options, and takes only {', '.join(known)}")


def _check_rfc2136_options(options: dict[str, str]) -> None:
    if options.keys() != {*_RFC2136_OPTIONS, "key_algorithm"} or not all(options.values()):
        raise ValueError(
            f"{RFC2136} needs the options {', '.join(_RFC2136_OPTIONS)}, and may have key_algorithm"
        )
    parse_server(options["server"])
    _parse_name(options["key_name"], "key_name")
    if options["key_algorithm"] not in _TSIG_ALGORITHMS:
        raise ValueError(f"key_algorithm must be one of {', '.join(_TSIG_ALGORITHMS)}")
    try:
        b64decode(options["key_secret"].strip(), validate=True)
    except ValueError:
        raise ValueError("key_secret is not in base64") from None
