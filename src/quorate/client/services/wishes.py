"""The import path of release 0.2.0 for `quorate.products.services.client.hosting_options`."""

from quorate.products.services.client.hosting_options import HostingWish, Serving, checked_request, require_service_name

__all__ = ["HostingWish", "Serving", "checked_request", "require_service_name"]
