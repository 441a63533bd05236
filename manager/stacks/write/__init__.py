"""Write a stack's spec, or an earlier snapshot, into a transaction."""
