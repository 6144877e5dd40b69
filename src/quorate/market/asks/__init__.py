"""One round of questions and answers, for every way to buy but the standing price. Begin at `buyer.py`."""
