"""`skep doctor --bundle`: one archive for a bug report, from all nodes, without secrets.

    collect.py ─► core/sanitize.py ─► archive.py
                    ├ core/allowed.py   the fields, labels and attributes whose text is kept
                    └ core/messages.py  keeps of a message only Skep's own phrases (vocabulary.py)

Everything that enters the archive passes the `Sanitizer`, which hides a text unless an allow-list
has it. The servers' sides are `agent.diagnostics` and `manager.diagnostics`.
"""
