"""Time a preview of examples/shop with a copy of staging's data, until it takes an order.

Run it with `python -m bench.deploys.preview`. Half of the data is rows, and half uploads. The copy
goes to another of three nodes, and a job cleans it. A first preview builds the images, and does
not count. Needs root.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from bench.swarm.measure import HEADER, Metric, Result
from tests.integration.application.copied_shop import PREVIEW_PORT, CopiedShop, run_staging

ANSWER = Metric("until the preview answers", "s", max_value=20)
DEPLOYED = Metric("until the deploy has ended", "s")

_ROW_BYTES = 256
_UPLOAD_BYTES = 100_000
_POLL_INTERVAL_S = 0.2


def fill_staging(shop: CopiedShop, rows: int, uploads: int) -> None:
    """Give staging its orders and their uploads."""
    text = f"repeat(md5(n::text), {_ROW_BYTES // 32})"
    shop.sql("staging", f"insert into orders select n, {text} from generate_series(1, {rows}) n")
    folder = shop.machines[0].root / "data/volumes/shop-staging_uploads/_data"
    for number in range(uploads):
        (folder / str(number)).write_text(os.urandom(_UPLOAD_BYTES // 2).hex())
    os.sync()


def measure(shop: CopiedShop, name: str, rows: int, uploads: int) -> dict[Metric, float]:
    """Deploy a preview, print its progress, check its data, and remove it."""
    order = f"curl -fs --noproxy '*' -m 2 -d photo {shop.manager.address}:{PREVIEW_PORT}/0 || true"
    with ThreadPoolExecutor(1) as pool:
        start_s = time.perf_counter()
        command = pool.submit(shop.deploy, name)
        while not shop.run(order) and not command.done():
            time.sleep(_POLL_INTERVAL_S)
        answer_s = time.perf_counter() - start_s
        output = command.result()
        times = {ANSWER: answer_s, DEPLOYED: time.perf_counter() - start_s}
    print(*(line for line in output.splitlines() if line.startswith("[")), "", sep="\n")
    assert shop.sql(name, "select count(*) from orders") == [str(rows + 1)]
    assert len(shop.fetch(PREVIEW_PORT, uploads - 1)) == _UPLOAD_BYTES
    shop.run(f"skep stack rm shop-{name}")
    return times


def main() -> int:
    """Print the medians; return 1 if the target is missed."""
    parser = argparse.ArgumentParser(prog="bench.deploys.preview", description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--megabytes", type=int, default=100)
    options = parser.parse_args()
    rows, uploads = (options.megabytes * 500_000 // size for size in (_ROW_BYTES, _UPLOAD_BYTES))
    with run_staging() as shop:
        fill_staging(shop, rows, uploads)
        _, *samples = (measure(shop, "pr-1", rows, uploads) for _ in range(options.rounds + 1))
    results = [
        Result(metric, {"skep": statistics.median(s[metric] for s in samples)}, os.getloadavg()[0])
        for metric in (ANSWER, DEPLOYED)
    ]
    print(HEADER, *(result.line() for result in results), sep="\n", flush=True)
    return int(any(result.misses() for result in results))


if __name__ == "__main__":
    sys.exit(main())
