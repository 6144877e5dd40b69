"""The market's logic, without I/O: offers, prices, auctions and channels. `matching` creates the agreement for a
job."""
