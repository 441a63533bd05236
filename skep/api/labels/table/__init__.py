"""The rows of all `skep.*` labels. No other module spells the name of a label."""
