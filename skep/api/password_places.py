"""Find a database's password in a text, and write another password in its place.

A password may also be a user's name, a URL's scheme, or the password of another account. So each
occurrence is judged by its surroundings: it is the password, it is something else, or it is
*unclear*. A text with an unclear place is never changed.
"""

from __future__ import annotations

import html
import json
import re
import shlex
from collections.abc import Collection, Iterator
from enum import Enum, auto
from itertools import islice
from typing import Final, NamedTuple
from urllib.parse import quote, quote_plus, unquote, unquote_plus

from msgspec import Struct

from skep.api.errors import InvalidArgument
from skep.api.field_changes import is_credential_name

# The leader searches again for each update, so a text beyond these limits is unclear.
_MAX_OCCURRENCES: Final = 500
_MAX_SETTINGS: Final = 100
_MAX_SETTINGS_LENGTH: Final = 100_000
_REACH: Final = 200
"""The number of characters on each side of an occurrence that decide what it is."""

_ENCODED_VALUE: Final = re.compile(
    r":\\?/\\?/[^:/@\s]{0,200}:([^@\s/]{1,3000})@|[?&]\w{1,40}=([^&#\s\"']{1,3000})"
)
_ALPHANUMERIC: Final = re.compile(r"[A-Za-z0-9]*")
_WORD_BEFORE: Final = re.compile(r"[\w-]\Z(?<!\\[nt])(?<!%[0-9A-F]{2})(?<![\s\"']-[pa])")
_WORD_AFTER: Final = re.compile(r"[\w-]")
_USER_BEFORE: Final = re.compile(r"(?:(?P<url>:\\?/\\?/)|^|[\s\"'=])(?P<user>[^:/@\s\"'=]*):\Z")
_HOST_AFTER: Final = re.compile(r"@(?P<protocol>tcp\()?(?P<host>[\w.-]*)")
_PGPASS_BEFORE: Final = re.compile(r"(?m)^(?P<host>[\w.*-]+):[\d*]+:[^:\s]+:(?P<user>[^:\s]+):\Z")
_KEY_BEFORE: Final = re.compile(
    r"(?<![\w.-])(?P<key>[\w.-]++)(?P<gap>[\\\"'\]]{0,2}(?:\s*+(?:=>|[=:,>])\s*+|[ \t]++))"
    r"(?P<quote>(?:\\?[\"'])?)\Z"
)
_QUERY_BEFORE: Final = re.compile(r"//(?:[^/@\s]*@)?(?P<host>[\w.-]*+)[^\s\"']*[?&]\w+=\Z")
_OPTION_BEFORE: Final = re.compile(r"\s-[pa]\s?[\"']?\Z")
_LINE_END: Final = re.compile(r"[ \t\r]*(?:\n|\Z)|[ \t]+#")
_VALUE_END: Final = re.compile(r"[\s;&,<}\"']")
_SETTING: Final = re.compile(
    r"(?<![\w.-])([\w.-]++)[\"']?[ \t]*+(?:=>|[=:])[ \t]*+[\"']?(?=([^\s\"';,&:}]{1,200}))"
)
_LOGIN_WORD: Final = re.compile(r"(?i)user|uid|host|server|pass|pw")
_PASSWORD_KEY: Final = re.compile(r"_?(?:pass(?:word|wd|(?![a-z]))|(?<![a-z])pwd?(?![a-z]))")
_USER_KEY: Final = re.compile(r"_?(?:user(?:_?name)?|uid)$")
_HOST_KEY: Final = re.compile(r"_?(?:host(?:_?name)?|server)$")
_NAME_KEY: Final = re.compile(r"(?:user|name|host|database|db)$")

_PLAIN: Final = re.compile(r"[\w+/][\w+/=.-]*", re.ASCII)
_PLAIN_IN_QUOTES: Final = re.compile(r"[^\"'`\\$%#&<>{}]+")
_NO_YAML_STRING: Final = re.compile(
    r"(?i)[+_\d][\d_.e+-]*|0[xob][\da-f_]+|\+\.inf|y|n|yes|no|on|off|true|false|null"
)
_INI_SECTION: Final = re.compile(r"(?m)^\[[\w:. -]+\][ \t\r]*$")


class Account(Struct, frozen=True, kw_only=True):
    """A login of a database.

    keywords:     a pattern for the words by which a setting's name refers to this database.
    replacement:  the new password, in which the former is not searched.
    is_common:    the password also is a name, or is so short that it may be any word.
    is_shared:    another account keeps the same password.
    """

    password: str
    users: frozenset[str]
    hosts: frozenset[str]
    keywords: str
    replacement: str = ""
    is_common: bool = False
    is_shared: bool = False

    def __repr__(self) -> str:
        return f"Account(users={sorted(self.users)})"  # omits the passwords


class Text(NamedTuple):
    """A file or a variable's value.

    names:     the variable's name, or all names of the file.
    settings:  the `list_login_settings` of the variables that the program reads too.
    """

    content: str
    names: tuple[str, ...]
    settings: tuple[tuple[str, str], ...] = ()


class Syntax(Enum):
    """The way in which a password is written."""

    WHOLE = auto()
    URL = auto()
    PGPASS = auto()
    MAPPING = auto()
    """The value in `key: value`. Its place includes its quotes."""
    QUOTED = auto()
    BARE = auto()
    UNCLEAR = auto()


class Place(NamedTuple):
    """An occurrence of a password. `key` is the name of its setting, if only that identifies it."""

    start: int
    end: int
    syntax: Syntax
    key: str = ""


def list_login_settings(content: str) -> tuple[tuple[str, str], ...]:
    """Return the key and value of each setting that may be a user, a host or a password."""
    matches = (match for match in _SETTING.finditer(content) if _LOGIN_WORD.search(match[1]))
    return tuple((_normalize(m[1]), m[2]) for m in islice(matches, _MAX_SETTINGS + 1))


def find_places(text: Text, account: Account) -> list[Place]:
    """Return the places that have an account's password, or may have it, in their order."""
    content = text.content
    if (spans := _find_spans(content, account.password)) is None:
        return [Place(0, len(content), Syntax.UNCLEAR)]
    taken = (spans and _find_spans(content, account.replacement)) or []
    spans = [s for s in spans if not any(start <= s[0] and s[1] <= end for start, end in taken)]
    places = [*filter(None, (_classify(text, start, end, account) for start, end in spans))]
    keyed = [place for place in places if place.key]
    if "\0" in content or (keyed and not _are_settings_of(account, keyed, text)):
        return [place._replace(syntax=Syntax.UNCLEAR) for place in places]
    return places


def replace_password(text: Text, account: Account) -> str:
    """Return a text with the account's `replacement`. Errors: InvalidArgument, with the reason."""
    parts, position = [], 0
    for place in find_places(text, account):
        parts += [text.content[position : place.start], _encode(text, place, account)]
        position = place.end
    return "".join([*parts, text.content[position:]])


def _find_spans(content: str, password: str) -> list[tuple[int, int]] | None:
    """Return a password's occurrences in any encoding, outside longer words; None for too many."""
    # Only percent-encoding changes letters and digits.
    word = max(_ALPHANUMERIC.findall(password), key=len)
    if not password or (word not in content and "%" not in content):
        return []
    forms = _list_forms(password)
    if any(content.count(form) > _MAX_OCCURRENCES for form in forms):
        return None
    found = {span for form in forms for span in _iter_spans(content, form)}
    for match in _ENCODED_VALUE.finditer(content) if "%" in content else ():
        group, decode = (1, unquote) if match[1] else (2, unquote_plus)
        if decode(match[group]) == password:
            found.add(match.span(group))
    spans: list[tuple[int, int]] = []
    for start, end in sorted(found, key=lambda span: (span[0], -span[1])):
        if not spans or start >= spans[-1][1]:
            spans.append((start, end))
    return spans if len(spans) <= _MAX_OCCURRENCES else None


def _iter_spans(content: str, form: str) -> Iterator[tuple[int, int]]:
    start = content.find(form)
    while start >= 0:
        end = start + len(form)
        if not _WORD_AFTER.match(content, end) and not _WORD_BEFORE.search(
            content[max(0, start - 3) : start]
        ):
            yield start, end
            start = end - 1
        start = content.find(form, start + 1)


def _list_forms(password: str) -> set[str]:
    if password.isascii() and password.isalnum():
        return {password}
    in_json = {json.dumps(password, ensure_ascii=is_ascii)[1:-1] for is_ascii in (True, False)}
    in_url = quote(password, safe="")
    return {
        *(password, in_url, in_url.replace("%", "%%"), quote_plus(password)),
        *(html.escape(password), html.escape(password, quote=False)),
        shlex.quote(password).removeprefix("'").removesuffix("'") or password,
        *in_json,
        *(form.replace("/", r"\/") for form in in_json),
        *(password.replace(special, special * 2) for special in "'\"$%"),
        *(_escape(password, specials) for specials in ("'", '"$`', ":", " '", ":=#! ")),
    }


def _escape(password: str, specials: str) -> str:
    return password.translate({ord(special): f"\\{special}" for special in f"\\{specials}"})


def _classify(text: Text, start: int, end: int, account: Account) -> Place | None:
    """Return the place of an occurrence; None if that is not the account's password."""
    content = text.content
    before, after = content[max(0, start - _REACH) : start], content[end : end + _REACH]
    unclear = Place(start, end, Syntax.UNCLEAR)
    if content.rstrip("\r\n") == content[start:end] == account.password:
        names = [*map(_normalize, text.names)]
        if keys := [name for name in names if _PASSWORD_KEY.search(name)]:
            key = next((key for key in keys if re.search(account.keywords, key)), keys[0])
            return Place(start, end, Syntax.WHOLE, key)
        is_file, is_name = len(names) > 1, any(map(_NAME_KEY.search, names))
        is_suspect = (is_file and not is_name) or any(map(is_credential_name, names))
        return unclear if is_suspect or not account.is_common else None
    if (user := _USER_BEFORE.search(before)) and (host := _HOST_AFTER.match(after)):
        syntax = Syntax.BARE if host["protocol"] else Syntax.URL if user["url"] else Syntax.UNCLEAR
        return _check_login(Place(start, end, syntax), unquote(user["user"]), host["host"], account)
    if (line := _PGPASS_BEFORE.search(before)) and _LINE_END.match(after):
        return _check_login(Place(start, end, Syntax.PGPASS), line["user"], line["host"], account)
    setting = _KEY_BEFORE.search(before)
    key = _normalize(setting["key"]) if setting else ""
    if setting and _PASSWORD_KEY.search(key):
        return _classify_value(setting, after, unclear._replace(key=key), account)
    is_suspect = key == "value" or is_credential_name(key) or bool(_OPTION_BEFORE.search(before))
    return unclear if is_suspect or not account.is_common else None


def _check_login(place: Place, user: str, host: str, account: Account) -> Place | None:
    if user in account.users:
        is_ours = host.lower() in account.hosts
        return place if is_ours else place._replace(syntax=Syntax.UNCLEAR)
    has_placeholder = re.search(r"[$%{<*]", "".join([user, *account.users]))
    return place._replace(syntax=Syntax.UNCLEAR) if has_placeholder else None


def _classify_value(setting: re.Match[str], after: str, place: Place, account: Account) -> Place:
    """Give a syntax to the unclear place that follows a password's key, if the value ends there."""
    gap, mark = setting["gap"], setting["quote"]
    is_mapping = gap.strip("\"' \t") == ":" and len(mark) <= 1
    if "\n" in gap or not after.startswith(mark):
        return place
    if mark:
        if is_mapping:
            return Place(place.start - 1, place.end + 1, Syntax.MAPPING, place.key)
        return place._replace(syntax=Syntax.QUOTED)
    # A value after `key: ` or `key = ` lasts until the end of its line.
    is_whole_line = bool(gap.strip()) and gap[-1].isspace()
    if not (_LINE_END.match(after) or (_VALUE_END.match(after) and not is_whole_line)):
        return place
    if url := _QUERY_BEFORE.search(setting.string):
        return place._replace(syntax=Syntax.URL) if url["host"].lower() in account.hosts else place
    return place._replace(syntax=Syntax.MAPPING if is_mapping else Syntax.BARE)


def _are_settings_of(account: Account, places: Collection[Place], text: Text) -> bool:
    """Return whether the settings at these places all have the password of this very account."""
    if len(text.content) > _MAX_SETTINGS_LENGTH:
        return False
    settings = (*list_login_settings(text.content), *text.settings)
    if len(settings) > _MAX_SETTINGS:
        return False
    users, hosts = (
        {value for key, value in settings if noun.search(key) and _may_name(account, key, noun)}
        for noun in (_USER_KEY, _HOST_KEY)
    )
    names_host = not account.hosts.isdisjoint(map(str.lower, hosts))
    count = sum(v == account.password for key, v in settings if _PASSWORD_KEY.search(key))
    is_unique = max(count, len(places)) == 1 and not account.users.isdisjoint(users)
    if account.is_shared or (users - account.users and not is_unique):
        return False
    if hosts - {"0.0.0.0"} and not names_host:  # noqa: S104 - a server's own address
        return False
    # Several keys that say only `password` belong to several sections, and so to several servers.
    keys = [place.key for place in places if place.syntax is not Syntax.URL]
    unqualified = [key for key in keys if not re.search(account.keywords, key)]
    return not unqualified or (
        len(unqualified) == 1
        and _may_name(account, unqualified[0], _PASSWORD_KEY)
        and (names_host or not account.is_common)
    )


def _may_name(account: Account, key: str, noun: re.Pattern[str]) -> bool:
    """Return whether a key names the database, or is only the noun."""
    return bool(re.search(account.keywords, key) or noun.fullmatch(key))


def _normalize(key: str) -> str:
    return re.sub(r"[.-]|(?<=[a-z])(?=[A-Z])", "_", key).lower().strip("_")


def _encode(text: Text, place: Place, account: Account) -> str:
    """Return the new password as a place needs it. Errors: InvalidArgument."""
    if place.syntax is Syntax.UNCLEAR:
        raise InvalidArgument("the value there may also be something else")
    new, written = account.replacement, text.content[place.start : place.end]
    in_url = quote(new, safe="")
    if place.syntax is Syntax.WHOLE:
        return new
    if place.syntax is Syntax.URL:
        # Some readers of INI files expand a percent sign, and others do not.
        encoded = in_url if in_url == new or not _INI_SECTION.search(text.content) else ""
    elif written.count("%") > account.password.count("%") and in_url != new:
        encoded = ""  # a program that reads `p%40ss` outside a URL may put it into one
    elif place.syntax is Syntax.MAPPING:
        encoded = _encode_scalar(text, new, "" if written == account.password else written[0])
    elif place.syntax is Syntax.PGPASS:
        encoded = _escape(new, ":") if new.isprintable() else ""
    else:
        encoded = new if _is_plain(new, is_quoted=place.syntax is Syntax.QUOTED) else ""
    if not encoded:
        raise InvalidArgument(
            "its format may need escapes for the new password: use only letters and digits"
        )
    return encoded


def _encode_scalar(text: Text, value: str, mark: str) -> str:
    """Return the value of a mapping with its quotes; "" if the format's escapes are unknown."""
    if _is_json(text):
        return json.dumps(value, ensure_ascii=False)
    if mark in ("'", '"'):
        if _is_plain(value, is_quoted=True):
            return f"{mark}{value}{mark}"
    elif _is_plain(value, is_quoted=False) and not _NO_YAML_STRING.fullmatch(value):
        return value
    return json.dumps(value, ensure_ascii=False) if _is_yaml(text) and value.isprintable() else ""


def _is_plain(value: str, *, is_quoted: bool) -> bool:
    """Return whether the usual formats need no escapes for a value."""
    return value.isprintable() and bool(
        (_PLAIN_IN_QUOTES if is_quoted else _PLAIN).fullmatch(value)
    )


def _is_json(text: Text) -> bool:
    try:
        json.loads(text.content)
    except (ValueError, RecursionError):
        return False
    return True


def _is_yaml(text: Text) -> bool:
    return text.content.startswith("---") or any(n.endswith((".yml", ".yaml")) for n in text.names)
