"""Hashes that `htpasswd` and `openssl passwd` have written."""

import pytest

from engine.gateway.passwords.hashes import is_right_password

BCRYPT = b"$2y$05$bqgMYJIdXMijJwKgogcJ2OdBmRrX52EZUnTJRjjdGP8F3bVnLi.fe"


@pytest.mark.parametrize(
    ("password", "hashed"),
    [
        (b"secret", BCRYPT),
        (b"secret", BCRYPT.replace(b"2y", b"2a")),
        (b"secret", BCRYPT.replace(b"2y", b"2b")),
        (b"secret", BCRYPT.replace(b"J2O", b"J2P")),  # unused bits of the salt
        (b"long " * 140, b"$2y$04$4cFG3g/xV4Cfe4anWD0iE.hJ2HgapjP2ItY5VTslBBVRksjm6P5OK"),
        (b"secret", b"$apr1$ElKyUdq1$E9K7GujjJ5eBIj6qcXZ9Q/"),
        (b"long " * 20, b"$apr1$ISu2BmZ8$Us3vYzt8sA4DnDITJVKiH0"),
        (b"secret", b"$1$lUWoBWMf$v4CMliiXTQNFx3jwu7sw31"),
        (b"secret", b"{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="),
    ],
    ids=lambda value: value[:6].decode(),
)
def test_hash_matches_only_its_password(password, hashed):
    candidates = (password, b"x" + password, password + b"\0x", b"")

    assert [is_right_password(text, hashed) for text in candidates] == [True, False, False, False]


@pytest.mark.parametrize("hashed", [b"", b"secret", b"*0", b"$6$salt$x", b"$2y$99$x"])
def test_unusable_hash_gives_no_verdict(hashed):
    with pytest.raises((ValueError, OSError), match="bcrypt"):
        is_right_password(b"secret", hashed)
