"""The kinds of items in the jobs table. The values are stored, so they must not change."""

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
# The record of a completed backup. It never runs as a job.
BACKUP: Final = "backup"
KMS_DELETION: Final = "kms-deletion"
# The records of the built-in KMS. They never run as jobs.
KMS_KEY: Final = "kms-key"
KMS_ALIAS: Final = "kms-alias"
KMS_DELETED_KEY: Final = "kms-deleted-key"
# The records of DAX. They never run as jobs.
DAX_LEADERSHIP: Final = "dax-leadership"
DAX_ATTRIBUTE_LIST: Final = "dax-attribute-list"
DAX_ATTRIBUTE_LIST_COUNT: Final = "dax-attribute-list-count"
DAX_CONFIGURATION: Final = "dax-configuration"

# Jobs that read from the archive. `spec["source"]` identifies what they read.
READERS: Final = (RESTORE, EXPORT)
# Jobs whose records are kept after they finish, so that clients can still describe them.
TRANSFERS: Final = (*READERS, IMPORT, BULK_PUT)
