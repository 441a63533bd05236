"""Parse Git URLs: `URL#ref:subdir`, or `URL?branch=…&subdir=…`.

Source:  the Dockerfile reference, `ADD`; the manual of `docker build`, "Git repositories".
"""

from __future__ import annotations

import hashlib
import posixpath
import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from urllib.parse import parse_qsl, urlsplit, urlunsplit

from skep.api.errors import InvalidArgument
from skep.api.url_credentials import redact_credentials

_SCP_STYLE = re.compile(
    r"(?P<user>[\w.-]+)@(?P<host>[\w.-]+):(?P<path>[^?#]+)(?P<rest>.*)", re.DOTALL
)
_SCHEMES = frozenset({"http", "https", "ssh", "git"})
_COMMIT = re.compile(r"[0-9a-f]{40}([0-9a-f]{24})?")
_COMMIT_PREFIX = re.compile(r"[0-9a-f]{7,64}")
# Characters that Git forbids in ref names, and a leading dash, which would parse as an option.
_BAD_REF = re.compile(r"-|.*([\x00-\x20\x7f~^:?*\[\\]|\.\.|@\{)", re.DOTALL)
_BOOLEANS = {"1": True, "t": True, "true": True, "": True, "0": False, "f": False, "false": False}

_GIT_URL = re.compile(r"(?:git|ssh)://|git@|https?://[^?#]*\.git/?(?:[?#]|$)")


class InvalidGitUrl(InvalidArgument):
    """A Git URL is malformed or contradicts itself."""

    def __init__(self, url: str, reason: str) -> None:
        super().__init__(f"invalid git URL {redact_credentials(url)[:200]}: {reason}")


@dataclass(frozen=True, slots=True, kw_only=True)
class GitUrl:
    """A parsed Git URL: the repository, and the part of it to check out.

    `ref` is a branch, a tag, a commit, or "" for the default branch. `subdir` is "" for the whole
    tree. `checksum` is the commit, or a prefix of it, that `ref` must resolve to.
    """

    remote: str
    ref: str = ""
    subdir: str = ""
    checksum: str = ""
    keep_git_dir: bool = False
    fetch_submodules: bool = True

    @property
    def commit(self) -> str:
        """The full commit hash if the URL pins one, else ""."""
        return next((name for name in (self.ref, self.checksum) if _COMMIT.fullmatch(name)), "")


def is_git_url(url: str) -> bool:
    """Return whether a URL names a Git repository. Other HTTP URLs are downloads."""
    return _GIT_URL.match(url) is not None


def is_http_url(url: str) -> bool:
    """Return whether a URL names a file to download."""
    return url.startswith(("http://", "https://")) and not is_git_url(url)


def parse_git_url(url: str, *, keep_git_dir: bool = False, checksum: str = "") -> GitUrl:
    """Parse a Git URL, and merge in the `--keep-git-dir` and `--checksum` flags.

    Errors:  InvalidGitUrl.
    """
    remote, query, fragment = _split_url(url)
    ref, _, subdir = fragment.partition(":")
    parsed = GitUrl(
        remote=remote, ref=ref, subdir=subdir, checksum=checksum, keep_git_dir=keep_git_dir
    )
    parsed = _apply_query(url, parsed, query)
    if parsed.checksum and not _COMMIT_PREFIX.fullmatch(parsed.checksum):
        raise InvalidGitUrl(url, f"checksum {parsed.checksum[:80]!r} is not a commit")
    parsed = replace(parsed, ref=parsed.ref or parsed.checksum, subdir=_clean_subdir(parsed.subdir))
    if parsed.ref and _BAD_REF.match(parsed.ref):
        raise InvalidGitUrl(url, f"{parsed.ref[:80]!r} cannot be the name of a branch or tag")
    return parsed


def resolve_ref(ref: str, refs: Mapping[str, str]) -> str:
    """Look up a ref in `refs` (name -> object ID); return its full name, or "" if not found.

    As in `git checkout`, a branch takes precedence over a tag of the same name.
    """
    names = [ref or "HEAD", f"refs/{ref}", f"refs/heads/{ref}", f"refs/tags/{ref}"]
    return next((name for name in names if name in refs), "")


def resolve_commit(ref: str, refs: Mapping[str, str]) -> str:
    """Return the commit that a ref points to, or "" if the ref is not found."""
    name = resolve_ref(ref, refs)
    return refs.get(f"{name}^{{}}") or refs.get(name, "")


def is_commit_prefix(ref: str) -> bool:
    """Return whether a ref may be an abbreviated commit hash."""
    return _COMMIT_PREFIX.fullmatch(ref) is not None


def compute_url_cache_key(url: str) -> str:
    """Return a cache key for a URL. Credentials are hashed, so the key does not reveal them."""
    redacted_url = redact_credentials(url)
    if redacted_url == url:
        return url
    return f"{redacted_url} {hashlib.sha256(url.encode(errors='replace')).hexdigest()}"


def _split_url(url: str) -> tuple[str, str, str]:
    """Split a URL into the remote, the query and the fragment."""
    scp_style = _SCP_STYLE.fullmatch(url)
    if scp_style and "://" not in url:
        rest = urlsplit(scp_style["rest"])
        return url[: scp_style.end("path")], rest.query, rest.fragment
    if url.startswith("github.com/"):
        url = f"https://{url}"
    try:
        parts = urlsplit(url)
        host = parts.hostname
    except ValueError as error:
        raise InvalidGitUrl(url, str(error)) from None
    if parts.scheme not in _SCHEMES or not host or host.startswith("-"):
        raise InvalidGitUrl(url, "it must start with https://, http://, ssh://, git:// or git@")
    return urlunsplit(parts._replace(query="", fragment="")), parts.query, parts.fragment


def _apply_query(url: str, parsed: GitUrl, query: str) -> GitUrl:
    seen: set[str] = set()
    for name, value in parse_qsl(query, keep_blank_values=True):
        if name in seen:
            raise InvalidGitUrl(url, f"query {name!r} has multiple values")
        seen.add(name)
        match name:
            case "ref" | "branch" | "tag":
                prefix = {"ref": "", "branch": "refs/heads/", "tag": "refs/tags/"}[name]
                ref = prefix + value.removeprefix(prefix)
                parsed = replace(parsed, ref=_merge_value(url, name, parsed.ref, ref))
            case "subdir":
                parsed = replace(parsed, subdir=_merge_value(url, name, parsed.subdir, value))
            case "checksum" | "commit":
                parsed = replace(parsed, checksum=_merge_value(url, name, parsed.checksum, value))
            case "keep-git-dir":
                parsed = replace(parsed, keep_git_dir=_parse_bool(url, name, value))
            case "submodules":
                parsed = replace(parsed, fetch_submodules=_parse_bool(url, name, value))
            case _:
                raise InvalidGitUrl(url, f"unexpected query {name!r}")
    return parsed


def _merge_value(url: str, name: str, current: str, value: str) -> str:
    """Return a query value. Errors: InvalidGitUrl if it is empty or conflicts with `current`."""
    if not value:
        raise InvalidGitUrl(url, f"query {name!r} has no value")
    if current and current != value:
        raise InvalidGitUrl(url, f"{name} conflicts: {current!r} vs {value!r}")
    return value


def _parse_bool(url: str, name: str, value: str) -> bool:
    if value.lower() not in _BOOLEANS:
        raise InvalidGitUrl(url, f"invalid {name} value: {value!r}")
    return _BOOLEANS[value.lower()]


def _clean_subdir(subdir: str) -> str:
    return posixpath.normpath(f"/{subdir}").strip("/")
