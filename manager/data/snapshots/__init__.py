"""Hand snapshots over to another scope, or delete them. Both are for administrators."""
