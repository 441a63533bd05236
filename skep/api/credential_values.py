"""Find the credentials in an environment variable, by its value and by the words of its name."""

from __future__ import annotations

import re
from typing import Final

from skep.api.field_changes import is_credential_name

_MAX_EMBEDDED: Final = 20
_EMBEDDED: Final = re.compile(
    r"://[^:/@\s]{0,200}:([^@\s]{1,500})@"
    r"|(?:password|passwd|pwd|secret|token|(?:api|access|account)_?key)=[\"']?([^\s;&,\"']+)",
    re.IGNORECASE,
)
_CREDENTIAL_WORD: Final = re.compile(
    r"(?:PASSW(?:OR)?D|SECRET|TOKEN|APIKEY|CREDENTIAL|(?:^|_)(?:PASS|KEY|PAT|PIN|SALT|PEPPER))"
    r"S?\d*(?:_|$)"
)
_SETTING_SUFFIX: Final = re.compile(
    r"(?:^|_)(?:VERSION|(?:LOG)?LEVEL|DEBUG|MODE|ENV|ENVIRONMENT|TZ|TIMEZONE|LANG|LOCALE|HOSTS?|"
    r"HOSTNAME|DOMAIN|PORT|REGION|BUCKET|FILE|PATH|DIR|NAME|PREFIX|HEADER|TYPE|FORMAT|ALGORITHM|"
    r"BACKEND|STORAGE|CLASS|MODULE|MODEL|TTL|TIMEOUT|INTERVAL|LIFETIME|EXPIRY|EXPIRES_IN|SECONDS|"
    r"MINUTES|HOURS|DAYS|LENGTH|SIZE|LIMIT|COUNT|ROUNDS|WORKERS|THREADS|CONCURRENCY|ENABLED|"
    r"(?:MAX|MIN)_\w{0,20}TOKENS)$"
)
_RELEASE_WORD: Final = re.compile(
    r"(?:^|_)(?:VERSION|RELEASE|REV|REVISION|COMMIT|SHA\d*|TAG|BUILD|DEPLOY(?:MENT)?|IMAGE|DIGEST|"
    r"CHECKSUM|(?:GIT|ASSETS?|CONFIG)_(?:HASH|REF))(?:_ID|_HASH|_REF|_DATE|_TIME)?$"
)
_SWITCHES: Final = frozenset({"", "0", "1", "true", "false", "yes", "no", "on", "off", "none"})
_URL_START: Final = re.compile(r"(?:^[\w+:]{1,40})?://[^/@\s]*+(?!@)")
_TOKEN: Final = re.compile(r"[A-Za-z0-9]{8,}")
# Up to four words in one case or in camel case, and a number with its unit, as in `Xmx2048m`.
_WORDS: Final = re.compile(
    r"(?:[A-Z]{0,15}|[a-z]{0,15}(?:[A-Z][a-z]{2,15}){0,4})(?:\d{1,14}[kmgsKMG]?)?|\d{8}T\d+Z?"
)
_UUID: Final = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)
_WITH_SYMBOLS: Final = re.compile(r"(?=.*\d)(?=.*[A-Za-z])(?=.+[!#$%^&*])[^\s/{]{8,100}")


def is_setting(name: str, value: str) -> bool:
    """Return whether a variable is clearly no credential, such as VERSION or LOG_LEVEL."""
    words = _normalize(name)
    is_release = _RELEASE_WORD.search(words) and not _CREDENTIAL_WORD.search(words)
    is_known = value.lower() in _SWITCHES or is_release or _SETTING_SUFFIX.search(words)
    return bool(is_known) and not _EMBEDDED.search(value)


def may_show_setting(name: str, value: str) -> bool:
    """Return whether a secret's setting needs no mask: neither name nor value raises a doubt."""
    words = _normalize(name)
    is_doubtful = _CREDENTIAL_WORD.search(words) or "AUTH" in words or _looks_random(value)
    is_switch = value.lower() in (*_SWITCHES, "null")
    return is_switch or bool(_SETTING_SUFFIX.search(words) and not is_doubtful)


def locate_credentials(name: str, value: str) -> list[tuple[int, int]]:
    """Return the spans of the passwords inside a value, or of a value that is a credential."""
    if spans := [match.span(1 if match[1] else 2) for match in _EMBEDDED.finditer(value)]:
        return spans if len(spans) <= _MAX_EMBEDDED else [(0, len(value))]
    if is_setting(name, value):
        return []
    # An address such as TOKEN_URL is no credential, unless it has a random part.
    is_named = "://" not in value and (
        is_credential_name(name) or _CREDENTIAL_WORD.search(_normalize(name))
    )
    return [(0, len(value))] if is_named or _looks_random(value) else []


def list_credentials(name: str, value: str) -> list[str]:
    """Return the credentials in a variable."""
    return [value[start:end] for start, end in locate_credentials(name, value)]


def _normalize(name: str) -> str:
    return re.sub(r"[.-]|(?<=[a-z])(?=[A-Z])", "_", name).upper()


def _looks_random(value: str) -> bool:
    text = _URL_START.sub("", value)  # the clouds generate host names
    return bool(_UUID.search(text) or _WITH_SYMBOLS.fullmatch(value)) or not all(
        map(_WORDS.fullmatch, _TOKEN.findall(text))
    )
