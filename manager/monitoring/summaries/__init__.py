"""Summary rows for list views, with server-side search, sorting and paging; cluster totals."""
