"""`RUN --mount=`: defaults and errors. Source: the Dockerfile reference."""

from __future__ import annotations

import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from engine.builder.plan.mount_flags import MountFlag, parse_mounts
from engine.builder.plan.steps import Mount
from skep.api.errors import InvalidArgument


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("target=/t", MountFlag(Mount(kind="bind", target="/t", read_only=True))),
        (
            "type=bind,src=a/../b,dst=sub,rw,from=base",
            MountFlag(Mount(kind="bind", target="/w/sub", source_path="/b"), "base"),
        ),
        ("type=cache,target=/c/", MountFlag(Mount(kind="cache", target="/c", id="/c"))),
        ("type=cache,target=c", MountFlag(Mount(kind="cache", target="/w/c", id="c"))),
        (
            "type=cache,id=x,target=/c,sharing=locked,uid=1,gid=2,mode=0700,ro,from=a,source=/s",
            MountFlag(
                Mount(
                    kind="cache",
                    target="/c",
                    source_path="/s",
                    read_only=True,
                    id="x",
                    sharing="locked",
                    mode=0o700,
                    uid=1,
                    gid=2,
                ),
                "a",
            ),
        ),
        (
            "type=tmpfs,target=/c,size=1.5m",
            MountFlag(Mount(kind="tmpfs", target="/c", size_bytes=3 << 19)),
        ),
        (
            "type=secret,id=a/b",
            MountFlag(
                Mount(kind="secret", target="/run/secrets/b", id="a/b", mode=0o400, read_only=True)
            ),
        ),
        (
            "type=secret,target=/root/.aws,required",
            MountFlag(
                Mount(
                    kind="secret",
                    target="/root/.aws",
                    id=".aws",
                    mode=0o400,
                    read_only=True,
                    is_required=True,
                )
            ),
        ),
        (
            "type=secret,id=k,env=KEY",
            MountFlag(
                Mount(kind="secret", target="", id="k", mode=0o400, read_only=True, variable="KEY")
            ),
        ),
        (
            'type=bind,"target=/a,b"',
            MountFlag(Mount(kind="bind", target="/a,b", read_only=True)),
        ),
        (
            "readonly=false,target=/t,rw=0",
            MountFlag(Mount(kind="bind", target="/t", read_only=True)),
        ),
    ],
)
def test_keys_and_defaults_of_each_mount_type(text: str, expected: MountFlag) -> None:
    assert parse_mounts([text], "/w") == (expected,)


def test_each_ssh_mount_gets_its_own_socket() -> None:
    flags = parse_mounts(["type=ssh", "type=tmpfs,target=/t", "type=ssh,id=b", "type=ssh,dst=/s"])

    sockets = [(flag.mount.id, flag.mount.target) for flag in flags if flag.mount.kind == "ssh"]
    assert sockets == [
        ("default", "/run/buildkit/ssh_agent.0"),
        ("b", "/run/buildkit/ssh_agent.1"),
        ("default", "/s"),
    ]


def test_variables_are_expanded_in_values_only() -> None:
    """A comma in an expanded value must not start another key."""
    (flag,) = parse_mounts(
        ["type=cache,target=$T"], expand_word=lambda value: value.replace("$T", "/a,b")
    )

    assert flag.mount.target == "/a,b"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("type=cahce,target=/a", 'unsupported mount type "cahce" (did you mean cache?)'),
        ("tagret=/a", "unexpected key 'tagret' in 'tagret=/a' (did you mean target?)"),
        ("target", "invalid field 'target' must be a key=value pair"),
        ("target=/", 'invalid mount target "/"'),
        ("type=cache,target=/a,sharing=none", 'unsupported sharing value "none"'),
        ("target=/a,sharing=shared", "invalid cache sharing set for bind mount"),
        ("target=/a,mode=700", 'mode not allowed for "bind" type mounts'),
        ("target=/a,required", "unexpected key 'required' for mount type 'bind'"),
        ("target=/a,size=1", "unexpected key 'size' for mount type 'bind'"),
        ("type=tmpfs,target=/a,size=x", "invalid value for size: x"),
        ("type=cache,target=/a,mode=9", "invalid value 9 for mode"),
        ("type=cache,target=/a,uid=-1", "invalid value -1 for uid"),
        ("type=cache,target=/a,uid=4294967296", "invalid value 4294967296 for uid"),
        ("target=/a,ro=maybe", "invalid value for readonly: maybe"),
        ("type=secret", "invalid secret mount. one of source, target required"),
        ("type=secret,id=a,source=b", "both source and id can't be set"),
        ("type=secret,id=a,from=b", "secret mount should not have a from"),
        (
            "target=/a,from=$B",
            "'from' doesn't support variable expansion, define alias stage instead",
        ),
    ],
)
def test_invalid_mount_has_buildkit_error_message(text: str, message: str) -> None:
    with pytest.raises(InvalidArgument) as caught:
        parse_mounts([text])

    assert message == caught.value.message


KEYS = [
    "type=",
    "cache",
    "ssh",
    "secret",
    ",",
    "target=",
    "/a",
    "mode=",
    "7",
    "size=",
    '"',
    "ro",
    "\n",
]


@given(st.lists(st.sampled_from(KEYS), max_size=12).map("".join) | st.text(max_size=40))
def test_any_text_is_parsed_or_rejected(text: str) -> None:
    with contextlib.suppress(InvalidArgument):
        for flag in parse_mounts([text], "/w"):
            assert flag.mount.target.startswith("/") or flag.mount.variable
