"""The key and the signing request of a login, with and without the library."""

from __future__ import annotations

import sys

import pytest

from skep.api.errors import Unsupported
from skep.client.login.keys import create_key_and_request
from skep.pki.certificates import verify_csr
from skep.pki.keys import key_from_pem


@pytest.mark.parametrize("has_library", [True, False])
def test_manager_accepts_the_request_for_the_key(has_library: bool) -> None:
    with pytest.MonkeyPatch.context() as patch:
        if has_library:
            patch.setenv("PATH", "")
        else:
            patch.setitem(sys.modules, "cryptography", None)
        key, csr = create_key_and_request()

    assert verify_csr(csr.encode()) == key_from_pem(key.encode()).public_key()


def test_system_without_either_tool_is_told_what_to_install(monkeypatch) -> None:
    monkeypatch.setenv("PATH", "")
    monkeypatch.setitem(sys.modules, "cryptography", None)

    with pytest.raises(Unsupported, match="install the command openssl"):
        create_key_and_request()
