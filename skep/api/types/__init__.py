"""The API's data model, defined once as msgspec Structs."""
