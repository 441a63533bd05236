"""The keys that sign identity tokens."""

from __future__ import annotations

from msgspec import field

from manager.state.objects.meta import StoredObject
from skep.api.types.auth.identity import SigningKeyState


class SigningKey(StoredObject, frozen=True, kw_only=True):
    """An RSA key pair. Its id is the `kid` of its tokens.

    since_ns:     when the key entered its state.
    private_pem:  empty once the key is retired.
    hold_reason:  why the activation of a pending key is being delayed.
    """

    state: SigningKeyState = SigningKeyState.PENDING
    since_ns: int = 0
    private_pem: str = ""
    public_pem: str = ""
    public_jwk: dict[str, str] = field(default_factory=dict)
    hold_reason: str = ""

    def __repr__(self) -> str:
        return f"SigningKey(id={self.id!r}, state={self.state.value!r})"  # omits the private key
