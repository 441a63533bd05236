"""Standby copies: the data of volumes on a second node, and the takeover after a node's loss.

    loop.py            runs the other files, on the leader
    core/placement.py  chooses each copy's node, and outdates the copies that nothing needs
    passes.py          updates a copy at its interval, or deletes it; core/passes.py decides
    takeover.py        starts a takeover, and compares the data of a node that has returned
    core/takeover.py   decides whether a takeover may start; it is an ordinary restore
    core/findings.py   the part of `skep status`

`../core/standby_plans.py` reads the labels, and `../restores/standby.py` takes a copy's data.

Invariants:
- A pass is not an operation: it holds no claim, and gives way to operations.
- A complete copy stays until another is complete, and for as long as its volume is out of reach.
- The transaction that replaces a volume's data also outdates its copies.
- A pass carries the version of a state in which it may run, so a node refuses it after a seal.
"""
