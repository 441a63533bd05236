"""Addresses of git repositories, as `ADD` and `docker build` take them."""

from __future__ import annotations

import pytest

from engine.builder.plan.git_url import GitUrl, InvalidGitUrl, choose_commit, parse_git_url

REPO = "https://host.test/repo.git"
COMMIT = "a" * 40


@pytest.mark.parametrize(
    ("address", "expected"),
    [
        (REPO, GitUrl(remote=REPO)),
        (f"{REPO}#v1", GitUrl(remote=REPO, ref="v1")),
        (f"{REPO}#a/b:docs/", GitUrl(remote=REPO, ref="a/b", folder="docs")),
        (f"{REPO}#:../docs", GitUrl(remote=REPO, folder="docs")),
        (f"{REPO}?branch=b&subdir=d", GitUrl(remote=REPO, ref="refs/heads/b", folder="d")),
        (f"{REPO}?tag=refs/tags/t", GitUrl(remote=REPO, ref="refs/tags/t")),
        (f"{REPO}?commit={COMMIT}", GitUrl(remote=REPO, ref=COMMIT, checksum=COMMIT)),
        (f"{REPO}?ref=v1&submodules=0", GitUrl(remote=REPO, ref="v1", has_submodules=False)),
        (f"{REPO}?keep-git-dir", GitUrl(remote=REPO, keeps_git_dir=True)),
        ("git@h.test:b.git#v1:d", GitUrl(remote="git@h.test:b.git", ref="v1", folder="d")),
        ("ssh://git@host.test:22/b", GitUrl(remote="ssh://git@host.test:22/b")),
        ("github.com/a/b", GitUrl(remote="https://github.com/a/b")),
    ],
)  # fmt: skip
def test_address_says_where_and_what(address: str, expected: GitUrl) -> None:
    assert expected == parse_git_url(address)


@pytest.mark.parametrize(
    ("address", "why"),
    [
        ("file:///etc", "must begin with"),
        ("/etc", "must begin with"),
        ("ext::sh -c x", "must begin with"),
        ("https://-oProxy/x.git", "must begin with"),
        (f"{REPO}#--upload-pack=x", "cannot be the name"),
        (f"{REPO}#a..b", "cannot be the name"),
        (f"{REPO}?branch=a&tag=b", "conflicts"),
        (f"{REPO}?branch=a&branch=a", "multiple values"),
        (f"{REPO}?what=a", "unexpected query"),
        (f"{REPO}?subdir=", "has no value"),
        (f"{REPO}?submodules=maybe", "invalid submodules"),
        (f"{REPO}?checksum=nope", "is no commit"),
    ],
)
def test_nonsense_is_refused(address: str, why: str) -> None:
    with pytest.raises(InvalidGitUrl, match=why):
        parse_git_url(address)


def test_instruction_and_address_must_agree() -> None:
    assert COMMIT == parse_git_url(REPO, checksum=COMMIT).commit
    with pytest.raises(InvalidGitUrl, match="checksum conflicts"):
        parse_git_url(f"{REPO}?checksum={'b' * 40}", checksum=COMMIT)


@pytest.mark.parametrize(
    ("ref", "commit"),
    [
        ("", "0"), ("both", "1"), ("refs/tags/both", "2"), ("tag", "4"), ("heads/both", "1"),
        ("refs/pull/1/head", "5"), ("nope", ""),
    ],
)  # fmt: skip
def test_branch_goes_before_a_tag(ref: str, commit: str) -> None:
    listed = {
        "HEAD": "0", "refs/heads/both": "1", "refs/tags/both": "2", "refs/tags/tag": "3",
        "refs/tags/tag^{}": "4", "refs/pull/1/head": "5", "refs/heads/x/nope": "6",
    }  # fmt: skip
    assert commit == choose_commit(ref, listed)
