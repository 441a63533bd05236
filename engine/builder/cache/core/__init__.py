"""Cache keys, cache manifests and pruning rules, without any I/O."""
