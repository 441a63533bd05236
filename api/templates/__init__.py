"""Go's text/template, for placeholders in services, templated configs and secrets, and log tags.

    text -> lexer -> parser -> nodes -> execute -> output

Strings are bytes, as in Go. Every stage draws on one `limits.Budget`, because templates come from
users and run on the event loop. A few spellings that Go refuses are accepted, since stored services
may hold them: no space between operands, spaces around a comment, and JSON's escapes.
"""
