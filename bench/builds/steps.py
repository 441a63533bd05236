"""The Dockerfile whose builds are timed."""

from __future__ import annotations


def twelve_steps(word: str) -> str:
    """Return twelve steps in three stages; with a new word, none of them is cached."""
    return f"""FROM busybox AS server
RUN echo server {word} > /server
COPY f1 /src/
RUN cat /src/f1 >> /server
RUN chmod +x /server
FROM busybox AS assets
RUN echo assets {word} > /assets
COPY . /all
RUN ls /all >> /assets
RUN gzip /assets
FROM busybox
RUN echo {word} > /version
COPY --from=server /server /app/
COPY --from=assets /assets.gz /app/
RUN ls /app
"""
