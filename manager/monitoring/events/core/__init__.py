"""Cursors, filters, and the conversion of changes into events, without I/O."""
