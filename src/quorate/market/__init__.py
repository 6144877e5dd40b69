"""The market, without IO: offers, prices, auctions and channels. `matching` makes the agreement for a job."""
