"""`--change` of commit and import, compared with dockerd 20.10."""

from __future__ import annotations

import contextlib
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import UNSET

from engine.builder.dockerfile.changes import apply_changes
from engine.builder.dockerfile.expand import expand
from engine.builder.dockerfile.words import split_words
from skep.api.errors import InvalidArgument
from skep.api.types.containers import ContainerConfig, HealthConfig

BASE_CONFIG = ContainerConfig(
    Env=["PATH=/bin", "A=1", "B=x y"], Entrypoint=["/ep"], Cmd=["c"], WorkingDir="/w"
)


@pytest.mark.parametrize(
    ("change", "value"),
    [
        ("C=/opt/bin:$PATH", "/opt/bin:/bin"),
        ("A=2 C=$A", "1"),
        ("C=${A:-no}${Z:-d}${A:+p}${Z:+q}", "1dp"),
        ("C=${Z-$B}", "x y"),
        ("C='$A'", "$A"),
        (r"C=\$A", "$A"),
        (r'C="\$A $A \x"', r"$A 1 \x"),
        ("C $A and more", "1 and more"),
        ("C=$$A", "A"),
        ("C=$A_x$A.y", "1.y"),
        ("C=a$", "a$"),
        ("C=${B#x?}", "y"),
    ],
)
def test_variables_expand_from_the_config_environment(change: str, value: str) -> None:
    """Values are those from before the instruction; single quotes prevent expansion."""
    config = apply_changes(BASE_CONFIG, [f"ENV {change}"])

    assert f"C={value}" in (config.Env or [])


@pytest.mark.parametrize(
    ("change", "field", "value"),
    [
        ("WORKDIR $A/sub", "WorkingDir", "/w/1/sub"),
        ("WORKDIR ..//x/./y", "WorkingDir", "/x/y"),
        ('WORKDIR "/a b"', "WorkingDir", "/a b"),
        ("USER $A:$A", "User", "1:1"),
        ("EXPOSE $A/tcp 0.0.0.0:80:90", "ExposedPorts", {"1/tcp": {}, "90/tcp": {}}),
        ('LABEL a="$B c"', "Labels", {"a": "x y c"}),
        ('VOLUME ["/a","/$A"]', "Volumes", {"/a": {}, "/1": {}}),
        ("STOPSIGNAL $A", "StopSignal", "1"),
        ("CMD echo $A", "Cmd", ["/bin/sh", "-c", "echo $A"]),
        ("CMD []", "Cmd", []),
        ("CMD ['a']", "Cmd", ["/bin/sh", "-c", "['a']"]),
        ("ENTRYPOINT []", "Entrypoint", None),
        ("ENTRYPOINT []", "Cmd", ["c"]),
        ('ENTRYPOINT ["/x"]', "Cmd", None),
        ('CMD ["y"]\nENTRYPOINT ["/x"]', "Cmd", ["y"]),
        ('SHELL ["/x", "-e"]\nCMD foo', "Cmd", ["/x", "-e", "foo"]),
        ("# a comment\nUSER \\\n 5", "User", "5"),
        ("ONBUILD RUN $A", "OnBuild", ["RUN $A"]),
        ("HEALTHCHECK NONE", "Healthcheck", HealthConfig(["NONE"])),
        ("HEALTHCHECK CMD echo $A", "Healthcheck", HealthConfig(["CMD-SHELL", "echo $A"])),
        (
            "HEALTHCHECK --retries=0 CMD a",
            "Healthcheck",
            HealthConfig(["CMD-SHELL", "a"], Retries=0),
        ),
        (
            'HEALTHCHECK --interval=1m30s --retries=4 CMD ["a"]',
            "Healthcheck",
            HealthConfig(["CMD", "a"], Interval=90 * 10**9, Timeout=UNSET, Retries=4),
        ),
    ],
)
def test_change_sets_the_same_field_as_in_a_dockerfile(change: str, field: str, value: Any) -> None:
    assert value == getattr(apply_changes(BASE_CONFIG, [change]), field)


@pytest.mark.parametrize(
    "change",
    [
        "ENV C=${A", "ENV C=${A#x", "ENV C=${Z:?}", "ENV C=${}", "ENV =x", 'ENV A="', "ENV A='",
        f"ENV C={'${Z:-' * 5000}", "ENTRYPOINT [1]", "VOLUME []", "VOLUME $Z", "STOPSIGNAL SIGFOO",
        "HEALTHCHECK", "HEALTHCHECK CMD", "HEALTHCHECK CMD []", "HEALTHCHECK run x",
        "HEALTHCHECK NONE x", "HEALTHCHECK --interval=5 CMD x", "HEALTHCHECK --interval=1us CMD x",
        "HEALTHCHECK --retries=-1 CMD x", "HEALTHCHECK --foo=5s CMD x", "ONBUILD ONBUILD x",
        "ONBUILD FROM x",
    ],
)  # fmt: skip
def test_malformed_changes_are_refused(change: str) -> None:
    with pytest.raises(InvalidArgument):
        apply_changes(BASE_CONFIG, [change])


@given(text=st.text("a $\\\"'{}:-+?\n", max_size=20))
def test_any_text_is_split_and_expanded_or_rejected(text: str) -> None:
    """Splitting drops only the whitespace between words."""
    words = split_words(text)

    assert "".join(text.split()) == "".join("".join(words).split())
    for word in words:
        with contextlib.suppress(InvalidArgument):
            expand(word, {"a": "b"})


def test_changes_are_applied_in_order() -> None:
    config = apply_changes(ContainerConfig(), [
        "CMD echo hi", 'entrypoint ["/x", "y"]', "ENV A b c", 'ENV A="1 2" B=\\"', "LABEL k=v",
        "EXPOSE 80 90-91/udp", "VOLUME /a /b", "WORKDIR /w", "WORKDIR sub", "USER 1:2",
        "STOPSIGNAL 9", "ONBUILD RUN x",
    ])  # fmt: skip

    assert config.Cmd == ["/bin/sh", "-c", "echo hi"]
    assert config.Entrypoint == ["/x", "y"]
    assert config.Env == ["A=1 2", 'B="']
    assert config.ExposedPorts == {"80/tcp": {}, "90/udp": {}, "91/udp": {}}
    assert config.Volumes == {"/a": {}, "/b": {}}
    assert (config.WorkingDir, config.User, config.StopSignal) == ("/w/sub", "1:2", "9")


@pytest.mark.parametrize("change", ["RUN x", "CMD", "EXPOSE 0", "EXPOSE x", "ENV A", 'ENV A="'])
def test_unsupported_or_invalid_changes_are_rejected(change: str) -> None:
    with pytest.raises(InvalidArgument):
        apply_changes(ContainerConfig(), [change])
