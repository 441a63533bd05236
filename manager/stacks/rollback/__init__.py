"""Build and write the target of a rollback. table.py says what each kind keeps."""
