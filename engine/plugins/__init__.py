"""Docker plugins: find legacy ones, install and run managed ones, and use both as drivers."""
