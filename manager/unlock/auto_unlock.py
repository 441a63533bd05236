"""Store the encrypted unlock key while the manager runs, and recover it after a restart."""

from __future__ import annotations

import asyncio
import hmac
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Protocol

import msgspec
import structlog
from msgspec import Struct

from manager.raft.storage.keys import Keys
from skep.api.errors import Internal, SkepError, Unavailable
from skep.api.swarm_errors import InvalidUnlockKey
from skep.pki.keyring import UNLOCK_FILE, kek_digest
from skep.pki.tokens import format_unlock_key, parse_unlock_key
from skep.process.atomic_files import replace_file
from skep.process.backoff import Backoff
from skep.process.clock import Clock
from skep.process.tasks import finish_in_thread, wait_first

log = structlog.get_logger(__name__)

_TIMEOUT_S = 30.0
_FIRST_ATTEMPT_TIMEOUT_S = 5.0
_BACKOFF = Backoff(initial_s=1.0, max_s=30.0)
# Re-encrypt periodically, to pick up a rotation of the service's key and to detect an expired
# token before the next reboot.
_REFRESH_INTERVAL_S = 3600.0
_WRONG_PLAINTEXT = "decrypting the encrypted unlock key gives another value"
_FILE_VERSION = 1


class UnlockFile(Struct, frozen=True, kw_only=True):
    """The content of unlock.json: encrypted unlock keys by digest. It has two during a rotation."""

    version: int = _FILE_VERSION
    ciphertexts: dict[str, bytes]


def _encode_file(ciphertexts: dict[str, bytes]) -> bytes:
    return msgspec.json.format(msgspec.json.encode(UnlockFile(ciphertexts=ciphertexts)), indent=1)


def _decode_file(content: bytes) -> dict[str, bytes]:
    """Return the ciphertexts in unlock.json. Errors: Internal."""
    try:
        file = msgspec.json.decode(content, type=UnlockFile)
    except (msgspec.MsgspecError, ValueError) as error:
        raise Internal(f"{UNLOCK_FILE} is damaged") from error
    if file.version != _FILE_VERSION:
        raise Internal(f"{UNLOCK_FILE} was written by a newer release")
    return file.ciphertexts


class UnlockKeyCipher(Protocol):
    """An external encryption service. Its methods raise SkepError."""

    async def encrypt(self, plaintext: bytes) -> bytes:
        """Return a ciphertext that only the service can decrypt."""
        ...

    async def decrypt(self, ciphertext: bytes) -> bytes:
        """Return the plaintext."""
        ...


class AutoUnlock:
    """Maintains unlock.json. `error` says why the next restart might need the operator's key."""

    def __init__(self, state_dir: Path, keys: Keys, cipher: UnlockKeyCipher, clock: Clock) -> None:
        self._path = state_dir / UNLOCK_FILE
        self._keys = keys
        self._cipher = cipher
        self._clock = clock
        self._lock = asyncio.Lock()
        self._key_changed = asyncio.Event()
        self.error = ""

    async def try_unlock(self, use_key: Callable[[str], Awaitable[None]]) -> None:
        """Make one quick attempt to unlock, so that clients normally never see a locked manager."""
        with suppress(SkepError, TimeoutError):
            async with asyncio.timeout(_FIRST_ATTEMPT_TIMEOUT_S):
                await use_key(await self._recover_key())

    async def unlock(
        self, use_key: Callable[[str], Awaitable[None]], on_failure: Callable[[str], None]
    ) -> None:
        """Recover the key and pass it to `use_key`; retry until the manager is unlocked.

        `on_failure` is called with the error message whenever it differs from the previous one.
        """
        failures, last_reason = 0, ""
        while not self._keys.is_open:
            try:
                await use_key(await self._recover_key())
            except SkepError as error:
                if error.message != last_reason and not self._keys.is_open:
                    last_reason = error.message
                    log.warning("manager.auto_unlock_failed", reason=last_reason)
                    on_failure(f"automatic unlocking failed: {last_reason}")
                failures += 1
                await self._clock.sleep(_BACKOFF.delay_s(failures, 0))

    async def run(self) -> None:
        """Keep unlock.json in sync with the current unlock key, until cancelled."""
        failures = 0
        while True:
            async with self._lock:
                self._key_changed.clear()
                await self._store(self._keys.unlock_key, keep_current=False)
            failures = failures + 1 if self.error else 0
            delay_s = _BACKOFF.delay_s(failures, 0) if failures else _REFRESH_INTERVAL_S
            await wait_first(self._clock.sleep(delay_s), self._key_changed.wait())

    @asynccontextmanager
    async def change_key(self, key: bytes) -> AsyncIterator[None]:
        """Store a new unlock key alongside the current one; switch to it in the `with` block."""
        async with self._lock:
            if key:
                await self._store(key, keep_current=True)
            try:
                yield
            finally:
                self._key_changed.set()

    async def _recover_key(self) -> str:
        digest = await asyncio.to_thread(self._keys.read_kek_digest)
        ciphertext = (await asyncio.to_thread(self._read)).get(digest)
        if ciphertext is None:
            raise Unavailable(
                "this manager has not stored its unlock key yet; run docker swarm unlock once"
            )
        plaintext = await _within_timeout(self._cipher.decrypt(ciphertext))
        text = plaintext.decode(errors="replace").strip()
        # Verify the key first: a wrong key would trigger the back-off after a failed unlock, which
        # also blocks the operator's own attempts.
        with suppress(InvalidUnlockKey):
            if kek_digest(parse_unlock_key(text)) == digest:
                return text
        raise Unavailable(_WRONG_PLAINTEXT)

    async def _store(self, key: bytes, *, keep_current: bool) -> None:
        """Store a key, or delete the file if autolock is off; record a failure in `error`."""
        try:
            if key:
                ciphertext = await _within_timeout(self._encrypt(key))
                kept = await asyncio.to_thread(self._read_or_empty) if keep_current else {}
                content = _encode_file(kept | {kek_digest(key): ciphertext})
                await finish_in_thread(replace_file, self._path, content)
            else:
                await finish_in_thread(self._path.unlink, missing_ok=True)
        except SkepError as error:
            self._set_error(error.message)
        except OSError as error:
            self._set_error(f"cannot write {self._path}: {error.strerror}")
        else:
            self._set_error("")

    async def _encrypt(self, key: bytes) -> bytes:
        # Encrypt the text form, so that an operator can decrypt it for `docker swarm unlock`.
        plaintext = format_unlock_key(key).encode()
        ciphertext = await self._cipher.encrypt(plaintext)
        if plaintext in ciphertext:
            raise Unavailable("the unlock key is still readable after its encryption")
        if not hmac.compare_digest((await self._cipher.decrypt(ciphertext)).strip(), plaintext):
            raise Unavailable(_WRONG_PLAINTEXT)
        return ciphertext

    def _read(self) -> dict[str, bytes]:
        try:
            return _decode_file(self._path.read_bytes())
        except FileNotFoundError:
            return {}
        except OSError as error:
            raise Internal(f"cannot read {self._path}: {error.strerror}") from error

    def _read_or_empty(self) -> dict[str, bytes]:
        try:
            return self._read()
        except Internal:
            return {}

    def _set_error(self, error: str) -> None:
        if error and error != self.error:
            log.warning("manager.unlock_key_not_stored", reason=error)
        elif self.error and not error:
            log.info("manager.unlock_key_stored")
        self.error = error


async def _within_timeout(work: Awaitable[bytes]) -> bytes:
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            return await work
    except TimeoutError:
        raise Unavailable(f"no answer within {_TIMEOUT_S:g} s") from None
