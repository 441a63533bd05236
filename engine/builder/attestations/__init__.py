"""Attestations of built images: provenance and SBOMs."""
