"""Pure decisions about the API's TLS port."""
