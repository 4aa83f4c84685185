"""The kinds of items in the table of jobs. They are stored: no value may change."""

from typing import Final

TAKE_BACKUP: Final = "take-backup"
RECOVERY: Final = "recovery"
RESTORE: Final = "restore"
EXPORT: Final = "export"
IMPORT: Final = "import"
BULK_PUT: Final = "bulk-put"
SCHEDULE: Final = "schedule"
UPKEEP: Final = "upkeep"
ENCRYPT_ARCHIVE: Final = "encrypt-archive"
KEY_CHECKS: Final = "key-checks"
# Never active: the record of a whole backup.
BACKUP: Final = "backup"
KMS_DELETION: Final = "kms-deletion"
# Never active: the records of the built-in KMS.
KMS_KEY: Final = "kms-key"
KMS_ALIAS: Final = "kms-alias"
KMS_DELETED_KEY: Final = "kms-deleted-key"
# Never active: the records of DAX.
DAX_LEADERSHIP: Final = "dax-leadership"
DAX_ATTRIBUTE_LIST: Final = "dax-attribute-list"
DAX_ATTRIBUTE_LIST_COUNT: Final = "dax-attribute-list-count"
DAX_CONFIGURATION: Final = "dax-configuration"

# They read the archive, and say in `spec["source"]` what.
READERS: Final = (RESTORE, EXPORT)
# They stay when they are done, to be described.
TRANSFERS: Final = (*READERS, IMPORT, BULK_PUT)
