"""Password files as people write and save them."""

import pytest

from manager.gateway.core.htpasswd import MAX_USERS, parse_htpasswd

BCRYPT = "$2y$12$" + "a" * 53
APR1 = "$apr1$salt$" + "b" * 22
SHA1 = "{SHA}" + "c" * 27 + "="
TEXT = f"# staff\nalice:{BCRYPT}\n\nzoë b:{APR1}:the intern\n  carl:{SHA1} \n"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_file_is_read_however_it_was_saved(encoding, line_end):
    data = TEXT.replace("\n", line_end).encode(encoding)

    assert parse_htpasswd(data) == (("alice", BCRYPT), ("zoë b", APR1), ("carl", SHA1))


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("# nobody\n", "it has no user"),
        ("hunter2", "line 1 is not USER:HASH"),
        (f":{APR1}", "line 1 is not USER:HASH"),
        (f"a\x1b:{APR1}", "line 1 is not USER:HASH"),
        ("\na:hunter2", "line 2 has no bcrypt, MD5 or SHA-1 hash"),
        ("a:$6$hunter2$" + "d" * 86, "has no bcrypt"),
        (f"a:{BCRYPT[:-1]}", "has no bcrypt"),
        (f"a:{BCRYPT.replace('12', '13')}", "has the bcrypt cost 13"),
        (f"a:{BCRYPT.replace('12', '03')}", "has the bcrypt cost 3"),
        (f"a:{APR1.replace('$', '$$')}", r"each \$ doubled"),
        (f"a:{APR1}\na:{SHA1}", "line 2 repeats a user"),
        ("".join(f"u{n}:{SHA1}\n" for n in range(MAX_USERS + 1)), "more than 500 users"),
    ],
    ids=lambda value: value[:20],
)
def test_unusable_file_is_refused_without_quoting_it(text, reason):
    with pytest.raises(ValueError, match=reason) as refusal:
        parse_htpasswd(text.encode())

    assert "hunter2" not in str(refusal.value)
