"""One-time login codes and the browser sessions that they create, kept only in memory."""

from __future__ import annotations

import hashlib
import secrets
import threading
from collections.abc import Iterable
from typing import Final

from skep.api.errors import Unauthenticated
from skep.client.dashboard.abort import AbortSignal

CODE_LIFETIME_S: Final = 300
_MAX_CODES: Final = 32
_SECRET_BYTES: Final = 24


class LoopbackSessions:
    """The codes and sessions of one server. Thread-safe.

    Secrets are looked up by digest, to prevent timing attacks.
    """

    def __init__(self) -> None:
        self._code_deadlines_s: dict[bytes, float] = {}
        self._sessions: dict[tuple[bytes, bytes], AbortSignal] = {}
        self._lock = threading.Lock()

    def create_code(self, now_s: float) -> str:
        """Return a code for one login."""
        code = secrets.token_urlsafe(_SECRET_BYTES)
        with self._lock:
            self._code_deadlines_s[_digest(code)] = now_s + CODE_LIFETIME_S
            if len(self._code_deadlines_s) > _MAX_CODES:
                del self._code_deadlines_s[next(iter(self._code_deadlines_s))]
        return code

    def log_in(self, code: str, now_s: float) -> tuple[str, str]:
        """Redeem a code, and return a new session's cookie and key. Errors: Unauthenticated."""
        with self._lock:
            if now_s >= self._code_deadlines_s.pop(_digest(code), now_s):
                raise Unauthenticated(
                    "this address has been used or has expired: "
                    "press Enter in the terminal of `skep dashboard` for a new one"
                )
            cookie, key = secrets.token_urlsafe(_SECRET_BYTES), secrets.token_urlsafe(_SECRET_BYTES)
            self._sessions[_digest(cookie), _digest(key)] = AbortSignal()
        return cookie, key

    def find(self, cookies: Iterable[str], key: str) -> AbortSignal | None:
        """Return the abort signal of the session that matches the key and any cookie, or None."""
        key_digest = _digest(key)
        for cookie in cookies:
            session = self._sessions.get((_digest(cookie), key_digest))
            if session is not None and not session.is_aborted:
                return session
        return None

    def close(self) -> None:
        """End all sessions, with their requests and streams."""
        with self._lock:
            for session in self._sessions.values():
                session.abort()


def _digest(secret: str) -> bytes:
    return hashlib.sha256(secret.encode()).digest()
