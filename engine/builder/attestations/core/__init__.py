"""Provenance and SBOM documents, without any I/O."""
