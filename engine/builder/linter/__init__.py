"""Build checks, as `docker build --check` reports them."""
