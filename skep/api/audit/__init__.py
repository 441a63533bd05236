"""The audit log of a daemon or manager: record requests in files, and search them."""
