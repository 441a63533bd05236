services:
  cache:
    user: cache
