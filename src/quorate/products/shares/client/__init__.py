"""Computing on shares, as the owner of the data sees it: tables, traced functions, and their jobs."""
