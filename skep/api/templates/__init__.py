"""Go's text/template, for placeholders in services, templated configs and secrets, and log tags.

    text -> lexer -> parser -> nodes -> execute -> output

Strings are bytes, as in Go. All stages share one `limits.Budget`, because templates come from users
and run on the event loop. Some syntax that Go rejects is accepted, since stored services may
contain it: no space between operands, spaces around a comment, and JSON escapes.
"""
