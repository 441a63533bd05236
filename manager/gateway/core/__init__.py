"""The managers' decision logic for the HTTP gateway, free of I/O."""
