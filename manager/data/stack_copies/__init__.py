"""Data copies: fill a stack's new volumes from another stack that runs (`--data-from`).

    core/volumes.py  lists a stack's volumes, and matches them with the source's
    core/plan.py     chooses a dump or the files for each volume, and its node
    core/source.py   finds the source's node and its dump command, anew for each attempt
    core/waits.py    decides when a copy waits, or ends its read for the source's own work
    driver.py        takes the steps

A deploy plans the copies (`manager/stacks/write/data_copies.py`). Their state is in claims:

               a deploy               installed                  the cleaning jobs succeed
    no claim ───────────► unfilled ──────────────► uncleaned ──────────────────────────────► ready
        ▲                   │   └──────────── installed, and the stack has no such job ────────▲
        └───────────────────┘ the deploy has ended

Invariants:
- The source's volumes are only read, and its tasks never stop.
- No copy replaces a volume.
- The orchestrator creates no task for unfilled data, and for uncleaned data only those of a deploy
  that cleans it (`manager/orchestrator/core/data_copies.py`).
"""
