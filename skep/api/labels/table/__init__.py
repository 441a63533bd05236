"""The definitions of all `skep.*` labels. No other module hard-codes a label name."""
