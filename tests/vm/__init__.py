"""Tests that change the kernel or systemd, and therefore run only in `make test-vm`."""
