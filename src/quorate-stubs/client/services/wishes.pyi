# Written by docs/generate_reference.py.
# fmt: off
from quorate.products.services.client.hosting_options import HostingWish, Serving, checked_request, require_service_name
__all__ = ['HostingWish', 'Serving', 'checked_request', 'require_service_name']
