"""Register the loops that allocate addresses and ports, and rotate network keys."""

from __future__ import annotations

from functools import partial
from secrets import token_bytes
from typing import Final

from manager.allocator.core.network_keys import SECRET_BYTES
from manager.allocator.loop import AllocateLoop
from manager.allocator.network_keys import NetworkKeyLoop
from manager.feature import FeatureEnv, ManagerFeature
from manager.loops.term import Term


def _start_term(term: Term, _env: FeatureEnv) -> None:
    store, clock = term.store, term.clock
    keys = term.add(NetworkKeyLoop(store, clock, store.now_ns, partial(token_bytes, SECRET_BYTES)))
    term.add_loop("allocate", AllocateLoop(store, clock).run)
    term.add_loop("network keys", keys.run)


FEATURE: Final = ManagerFeature(start_term=_start_term)
