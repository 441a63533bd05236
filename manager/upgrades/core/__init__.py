"""The features that need a minimum release on all managers."""
