"""Tests that use real runc, conmon, nftables and overlayfs. They need root."""
