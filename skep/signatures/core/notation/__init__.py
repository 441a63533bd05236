"""Verify signatures created by Notation, the Notary Project's signing tool."""
