# Written by docs/generate_reference.py.
# fmt: off
from quorate.products.anonymity.client.anonymous import AnonymousClient, aconnect_anonymously, client_of_job, paid_identity, require_nameless
__all__ = ['AnonymousClient', 'aconnect_anonymously', 'client_of_job', 'paid_identity', 'require_nameless']
