"""Read the shop's database, and check its orders."""

from tests.integration.application.customer import describe_photo
from tests.support.waiting import wait_until


def query(shop, sql):
    return shop.run(f'skep exec shop_db psql -U shop -XAtq -c "{sql}"').splitlines()


def check_site(shop):
    """Check that every node takes orders, and that all acknowledged orders are whole."""
    orders = shop.customer.acknowledged
    last = max(orders.copy(), default=0)

    def is_served():
        return any(n > last and n + 1 in orders and n + 2 in orders for n in orders.copy())

    wait_until(is_served, "every node to take an order", 60)
    photos = {f"{number}|{describe_photo(number)}" for number in orders.copy()}
    wait_until(lambda: photos <= set(query(shop, "table orders")), "all orders to ship", 60)
    uploads = shop.run("skep exec shop_worker sh -c 'cd /uploads && grep -H . *'")
    assert photos <= set(uploads.replace(":", "|").splitlines())
