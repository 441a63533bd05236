"""Addresses of git repositories: `URL#ref:folder`, or `URL?branch=…&subdir=…`.

Source:  the Dockerfile reference, `ADD`; the manual of `docker build`, "Git repositories".
"""

from __future__ import annotations

import hashlib
import posixpath
import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from urllib.parse import parse_qsl, urlsplit, urlunsplit

from api.errors import InvalidArgument
from api.url_credentials import redact_credentials

_SHORT = re.compile(r"(?P<user>[\w.-]+)@(?P<host>[\w.-]+):(?P<path>[^?#]+)(?P<rest>.*)", re.DOTALL)
_SCHEMES = frozenset({"http", "https", "ssh", "git"})
_COMMIT = re.compile(r"[0-9a-f]{40}([0-9a-f]{24})?")
_PART_OF_COMMIT = re.compile(r"[0-9a-f]{7,64}")
# What git itself never allows in the name of a branch or tag, and a dash at its beginning.
_BAD_REF = re.compile(r"-|.*([\x00-\x20\x7f~^:?*\[\\]|\.\.|@\{)", re.DOTALL)
_FLAGS = {"1": True, "t": True, "true": True, "": True, "0": False, "f": False, "false": False}

_REPOSITORY = re.compile(r"(?:git|ssh)://|git@|https?://[^?#]*\.git/?(?:[?#]|$)")


class InvalidGitUrl(InvalidArgument):
    """An address of a repository says something that cannot be."""

    def __init__(self, address: str, why: str) -> None:
        super().__init__(f"invalid git address {redact_credentials(address)[:200]}: {why}")


@dataclass(frozen=True, slots=True, kw_only=True)
class GitUrl:
    """Where a repository is, and what of it is wanted.

    `ref` is a branch, a tag, a commit or "" for the default branch; `folder` "" the whole tree;
    `checksum` the commit, or its beginning, that `ref` must be.
    """

    remote: str
    ref: str = ""
    folder: str = ""
    checksum: str = ""
    keeps_git_dir: bool = False
    has_submodules: bool = True

    @property
    def commit(self) -> str:
        """The commit that is asked for in full, "" if it is not."""
        return next((each for each in (self.ref, self.checksum) if _COMMIT.fullmatch(each)), "")


def is_git_url(address: str) -> bool:
    """Return whether an address is that of a git repository: another http address is a download."""
    return _REPOSITORY.match(address) is not None


def is_http_url(address: str) -> bool:
    """Return whether an address is that of a file to download."""
    return address.startswith(("http://", "https://")) and not is_git_url(address)


def parse_git_url(address: str, *, keeps_git_dir: bool = False, checksum: str = "") -> GitUrl:
    """Return what an address means, with what the instruction says beside it.

    Errors:  InvalidGitUrl.
    """
    remote, query, fragment = _split(address)
    ref, _, folder = fragment.partition(":")
    found = GitUrl(
        remote=remote, ref=ref, folder=folder, checksum=checksum, keeps_git_dir=keeps_git_dir
    )
    found = _with_query(address, found, query)
    if found.checksum and not _PART_OF_COMMIT.fullmatch(found.checksum):
        raise InvalidGitUrl(address, f"checksum {found.checksum[:80]!r} is no commit")
    found = replace(found, ref=found.ref or found.checksum, folder=_clean(found.folder))
    if found.ref and _BAD_REF.match(found.ref):
        raise InvalidGitUrl(address, f"{found.ref[:80]!r} cannot be the name of a branch or tag")
    return found


def choose_ref(ref: str, listed: Mapping[str, str]) -> str:
    """Return the full name of a ref among those of a repository (name -> object), "" for none.

    A branch goes before a tag of the same name, as for `git checkout`.
    """
    names = [ref or "HEAD", f"refs/{ref}", f"refs/heads/{ref}", f"refs/tags/{ref}"]
    return next((name for name in names if name in listed), "")


def choose_commit(ref: str, listed: Mapping[str, str]) -> str:
    """Return the commit of the ref that `choose_ref` finds, "" for none."""
    name = choose_ref(ref, listed)
    return listed.get(f"{name}^{{}}") or listed.get(name, "")


def is_part_of_commit(ref: str) -> bool:
    """Return whether a ref may be the beginning of a commit."""
    return _PART_OF_COMMIT.fullmatch(ref) is not None


def url_cache_key(address: str) -> str:
    """Return a cache key that tells credentials apart without containing them."""
    public = redact_credentials(address)
    if public == address:
        return address
    return f"{public} {hashlib.sha256(address.encode(errors='replace')).hexdigest()}"


def _split(address: str) -> tuple[str, str, str]:
    """Return the repository's own address, the query and the fragment."""
    short = _SHORT.fullmatch(address)
    if short and "://" not in address:
        rest = urlsplit(short["rest"])
        return address[: short.end("path")], rest.query, rest.fragment
    if address.startswith("github.com/"):
        address = f"https://{address}"
    try:
        parts = urlsplit(address)
        host = parts.hostname
    except ValueError as error:
        raise InvalidGitUrl(address, str(error)) from None
    if parts.scheme not in _SCHEMES or not host or host.startswith("-"):
        raise InvalidGitUrl(address, "it must begin with https://, http://, ssh://, git:// or git@")
    return urlunsplit(parts._replace(query="", fragment="")), parts.query, parts.fragment


def _with_query(address: str, found: GitUrl, query: str) -> GitUrl:
    seen: set[str] = set()
    for name, value in parse_qsl(query, keep_blank_values=True):
        if name in seen:
            raise InvalidGitUrl(address, f"query {name!r} has multiple values")
        seen.add(name)
        match name:
            case "ref" | "branch" | "tag":
                prefix = {"ref": "", "branch": "refs/heads/", "tag": "refs/tags/"}[name]
                ref = prefix + value.removeprefix(prefix)
                found = replace(found, ref=_agreed(address, name, found.ref, ref))
            case "subdir":
                found = replace(found, folder=_agreed(address, name, found.folder, value))
            case "checksum" | "commit":
                found = replace(found, checksum=_agreed(address, name, found.checksum, value))
            case "keep-git-dir":
                found = replace(found, keeps_git_dir=_flag(address, name, value))
            case "submodules":
                found = replace(found, has_submodules=_flag(address, name, value))
            case _:
                raise InvalidGitUrl(address, f"unexpected query {name!r}")
    return found


def _agreed(address: str, name: str, before: str, value: str) -> str:
    """Return a value that may be said twice, but not differently."""
    if not value:
        raise InvalidGitUrl(address, f"query {name!r} has no value")
    if before and before != value:
        raise InvalidGitUrl(address, f"{name} conflicts: {before!r} vs {value!r}")
    return value


def _flag(address: str, name: str, value: str) -> bool:
    if value.lower() not in _FLAGS:
        raise InvalidGitUrl(address, f"invalid {name} value: {value!r}")
    return _FLAGS[value.lower()]


def _clean(folder: str) -> str:
    return posixpath.normpath(f"/{folder}").strip("/")
