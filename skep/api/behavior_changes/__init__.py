"""The table of changes between releases that can affect scripts.

A gated change applies only at or above the level that introduced it. A stack records the level at
which it was created, as its `StackDefaults`, and changes `per_stack` follow that one.

The code, `skep upgrade --check`, the plan of `skep cluster upgrade` and the manual all take the
changes from this table. To add one, write its row in its release's module, and run
`make reference`.

A correction is a change whose old result was wrong for every input. Whatever refuses, stops or
replaces more is gated.
"""
