"""The rule that applies to a local image, and the stored proofs of its signatures."""
