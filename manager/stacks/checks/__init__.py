"""Compare a stack before and after a change, and remark on it. table.py lists the checks."""
