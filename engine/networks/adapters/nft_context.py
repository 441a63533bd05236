"""Call libnftables in-process, through ctypes."""

from __future__ import annotations

import ctypes
import threading
from contextlib import closing

from skep.api.errors import Internal

# All contexts share the library's cache of interfaces, so concurrent calls corrupt the heap.
_LIBRARY_LOCK = threading.RLock()
_OUTPUT_JSON = 1 << 4
ENOENT_TEXT = "No such file or directory"


class FirewallFailed(Internal):
    """The kernel or libnftables refused a change, which had no effect."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"failed to change the firewall (nftables): {reason}")


def run_in_current_namespace(script: str) -> None:
    """Run one transaction in the network namespace of the calling thread. Errors: Internal."""
    with closing(NftContext()) as context:
        context.run(script)


class NftContext:
    """A libnftables context. Source: libnftables(3)."""

    def __init__(self) -> None:
        try:
            library = ctypes.CDLL("libnftables.so.1")
        except OSError as error:
            reason = "libnftables.so.1 is missing (Debian's package libnftables1)"
            raise FirewallFailed(reason) from error
        library.nft_ctx_new.restype = ctypes.c_void_p
        library.nft_ctx_new.argtypes = [ctypes.c_uint32]
        for name in ("nft_ctx_buffer_output", "nft_ctx_buffer_error", "nft_ctx_free"):
            getattr(library, name).argtypes = [ctypes.c_void_p]
        for name in ("nft_ctx_get_output_buffer", "nft_ctx_get_error_buffer"):
            getattr(library, name).argtypes = [ctypes.c_void_p]
            getattr(library, name).restype = ctypes.c_char_p
        library.nft_run_cmd_from_buffer.argtypes = [ctypes.c_void_p, ctypes.c_char_p]
        library.nft_ctx_output_set_flags.argtypes = [ctypes.c_void_p, ctypes.c_uint]
        self._library = library
        with _LIBRARY_LOCK:
            self._context = library.nft_ctx_new(0)
        library.nft_ctx_buffer_output(self._context)
        library.nft_ctx_buffer_error(self._context)

    def close(self) -> None:
        """Free the context and its socket, without waiting for another context's transaction."""
        if not _LIBRARY_LOCK.acquire(blocking=False):
            threading.Thread(target=self._free, name="nft-close").start()
            return
        try:
            self._free()
        finally:
            _LIBRARY_LOCK.release()

    def _free(self) -> None:
        with _LIBRARY_LOCK:
            self._library.nft_ctx_free(self._context)

    def run(self, script: str, *, as_json: bool = False) -> str:
        """Run one transaction and return its output. Errors: FirewallFailed."""
        library, context = self._library, self._context
        library.nft_ctx_output_set_flags(context, _OUTPUT_JSON if as_json else 0)
        with _LIBRARY_LOCK:
            status = library.nft_run_cmd_from_buffer(context, script.encode())
        output = (library.nft_ctx_get_output_buffer(context) or b"").decode(errors="replace")
        errors = (library.nft_ctx_get_error_buffer(context) or b"").decode(errors="replace")
        # The context keeps a cache of 0.5 MB per table, which is stale after the transaction.
        # Run an empty script to free it.
        with _LIBRARY_LOCK:
            library.nft_run_cmd_from_buffer(context, b"")
        if status:
            # Report only the first error: its message and the offending line.
            first_error_lines = " ".join(errors.split("Error: ")[1:2]).split("\n")[0:2]
            raise FirewallFailed(
                ": ".join(first_error_lines) or errors.strip() or "no reason given"
            )
        return str(output)
