"""BuildKit's services as docker clients speak them."""
