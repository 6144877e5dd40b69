"""The rules by which members, validators and keys change, and by which governors decide."""
