"""Docker's authorization plugins, which allow or deny each request and its response."""
