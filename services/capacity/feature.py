"""Registers the shared token buckets, the history of consumption and the splitting of hot key ranges."""

from typing import Final

from services.capacity.bucket_store import BucketStore
from services.capacity.range_splitter import RangeSplitter
from services.capacity.recorder import Recorder
from services.jobs.feature import Feature

CAPACITY: Final = Feature(parts=(BucketStore, Recorder, RangeSplitter))
