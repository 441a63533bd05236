"""The commands that use the API. `client.command_table` lists them."""
