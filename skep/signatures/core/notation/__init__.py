"""Signatures of Notation, the Notary Project's tool."""
