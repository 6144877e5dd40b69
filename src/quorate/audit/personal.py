"""The import path of release 0.2.0 for `quorate.products.clauses.audit.data_subject_rights`."""

from quorate.products.clauses.audit.data_subject_rights import (
    AccessExport,
    Consents,
    DataUsed,
    access_export,
    copies_of,
    said_deleted_ms,
    word_of_deletion,
)

__all__ = ["AccessExport", "Consents", "DataUsed", "access_export", "copies_of", "said_deleted_ms", "word_of_deletion"]
