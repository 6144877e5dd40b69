# Written by docs/generate_reference.py.
# fmt: off
from quorate.products.clauses.audit.data_subject_rights import AccessExport, Consents, DataUsed, access_export, copies_of, said_deleted_ms, word_of_deletion
__all__ = ['AccessExport', 'Consents', 'DataUsed', 'access_export', 'copies_of', 'said_deleted_ms', 'word_of_deletion']
