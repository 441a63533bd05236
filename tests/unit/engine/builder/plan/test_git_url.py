"""Git URLs, as `ADD` and `docker build` accept them."""

from __future__ import annotations

import pytest

from engine.builder.plan.git_url import GitUrl, InvalidGitUrl, parse_git_url, resolve_commit

REPO = "https://host.test/repo.git"
COMMIT = "a" * 40


@pytest.mark.parametrize(
    ("url", "expected"),
    [
        (REPO, GitUrl(remote=REPO)),
        (f"{REPO}#v1", GitUrl(remote=REPO, ref="v1")),
        (f"{REPO}#a/b:docs/", GitUrl(remote=REPO, ref="a/b", subdir="docs")),
        (f"{REPO}#:../docs", GitUrl(remote=REPO, subdir="docs")),
        (f"{REPO}?branch=b&subdir=d", GitUrl(remote=REPO, ref="refs/heads/b", subdir="d")),
        (f"{REPO}?tag=refs/tags/t", GitUrl(remote=REPO, ref="refs/tags/t")),
        (f"{REPO}?commit={COMMIT}", GitUrl(remote=REPO, ref=COMMIT, checksum=COMMIT)),
        (f"{REPO}?ref=v1&submodules=0", GitUrl(remote=REPO, ref="v1", fetch_submodules=False)),
        (f"{REPO}?keep-git-dir", GitUrl(remote=REPO, keep_git_dir=True)),
        ("git@h.test:b.git#v1:d", GitUrl(remote="git@h.test:b.git", ref="v1", subdir="d")),
        ("ssh://git@host.test:22/b", GitUrl(remote="ssh://git@host.test:22/b")),
        ("github.com/a/b", GitUrl(remote="https://github.com/a/b")),
    ],
)  # fmt: skip
def test_git_url_is_parsed_into_remote_ref_and_subdir(url: str, expected: GitUrl) -> None:
    assert parse_git_url(url) == expected


@pytest.mark.parametrize(
    ("url", "reason"),
    [
        ("file:///etc", "must start with"),
        ("/etc", "must start with"),
        ("ext::sh -c x", "must start with"),
        ("https://-oProxy/x.git", "must start with"),
        (f"{REPO}#--upload-pack=x", "cannot be the name"),
        (f"{REPO}#a..b", "cannot be the name"),
        (f"{REPO}?branch=a&tag=b", "conflicts"),
        (f"{REPO}?branch=a&branch=a", "multiple values"),
        (f"{REPO}?what=a", "unexpected query"),
        (f"{REPO}?subdir=", "has no value"),
        (f"{REPO}?submodules=maybe", "invalid submodules"),
        (f"{REPO}?checksum=nope", "is not a commit"),
    ],
)
def test_invalid_git_url_is_rejected(url: str, reason: str) -> None:
    with pytest.raises(InvalidGitUrl, match=reason):
        parse_git_url(url)


def test_checksum_flag_must_match_the_url() -> None:
    assert parse_git_url(REPO, checksum=COMMIT).commit == COMMIT
    with pytest.raises(InvalidGitUrl, match="checksum conflicts"):
        parse_git_url(f"{REPO}?checksum={'b' * 40}", checksum=COMMIT)


@pytest.mark.parametrize(
    ("ref", "commit"),
    [
        ("", "0"), ("both", "1"), ("refs/tags/both", "2"), ("tag", "4"), ("heads/both", "1"),
        ("refs/pull/1/head", "5"), ("nope", ""),
    ],
)  # fmt: skip
def test_branch_takes_precedence_over_tag(ref: str, commit: str) -> None:
    refs = {
        "HEAD": "0", "refs/heads/both": "1", "refs/tags/both": "2", "refs/tags/tag": "3",
        "refs/tags/tag^{}": "4", "refs/pull/1/head": "5", "refs/heads/x/nope": "6",
    }  # fmt: skip
    assert commit == resolve_commit(ref, refs)
