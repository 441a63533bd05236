"""The rules of admission. They read and stamp a transaction, and do no I/O."""
