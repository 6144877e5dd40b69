"""What any node does for services that it does not run: it looks them up, calls and visits them."""
