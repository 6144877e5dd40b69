"""The pure logic of services that the ledger does not need. The rest is in `quorate.hosting`."""
