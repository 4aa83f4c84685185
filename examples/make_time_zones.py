"""Generate time_zones.csv from this machine's copy of the IANA time zone database, which is in the public domain.

The repository includes the generated file, which load_time_zones.py reads. Run this script only to update it. Every row
comes from a lookup in the database, and the same database always produces the same file.

    python examples/make_time_zones.py [--zoneinfo /usr/share/zoneinfo] > examples/time_zones.csv
"""

from __future__ import annotations

import argparse
import csv
import sys
import zoneinfo
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path

BEGIN = datetime(2015, 1, 1, tzinfo=UTC)
END = datetime(2031, 1, 1, tzinfo=UTC)
# No zone changes its clocks and changes them back within this interval.
STEP = timedelta(days=1)
COLUMNS = ("zone", "from", "utc_offset_s", "abbreviation", "daylight_saving", "countries")


def zones_with_countries(table: Path) -> Iterator[tuple[str, str]]:
    """Return (zone, space-separated countries) for each line of zone1970.tab, sorted by zone."""
    found = []
    for line in table.read_text(encoding="utf-8").splitlines():
        if line and not line.startswith("#"):
            countries, _coordinates, zone = line.split("\t")[:3]
            found.append((zone, countries.replace(",", " ")))
    return iter(sorted(found))


def rules_at(zone: zoneinfo.ZoneInfo, moment: datetime) -> tuple[int, str, bool]:
    """Return the offset in seconds, the abbreviation and the daylight saving flag of `zone` at `moment`."""
    local = moment.astimezone(zone)
    offset, saving = local.utcoffset(), local.dst()
    assert offset is not None, "a zone of the database always has an offset"
    return int(offset.total_seconds()), local.tzname() or "", bool(saving)


def periods(zone: zoneinfo.ZoneInfo) -> Iterator[tuple[datetime, tuple[int, str, bool]]]:
    """Yield the rules at BEGIN, and then each change until END with the second at which it takes effect."""
    low, rules = BEGIN, rules_at(zone, BEGIN)
    yield low, rules
    while low < END:
        high = low + STEP
        changed = rules_at(zone, high)
        if changed != rules:
            yield _first_second(zone, low, high, rules), changed
            rules = changed
        low = high


def _first_second(zone: zoneinfo.ZoneInfo, low: datetime, high: datetime, before: tuple[int, str, bool]) -> datetime:
    """Find the first second after `low`, up to `high`, at which the rules differ from `before`."""
    while high - low > timedelta(seconds=1):
        middle = (low + (high - low) / 2).replace(microsecond=0)
        if rules_at(zone, middle) == before:
            low = middle
        else:
            high = middle
    return high


def main() -> None:
    """Write the file to standard output."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument(
        "--zoneinfo",
        type=Path,
        default=Path("/usr/share/zoneinfo"),
        help="directory of the compiled time zone database (default %(default)s)",
    )
    folder: Path = parser.parse_args().zoneinfo
    # Use only this copy, because others on the search path may be different versions.
    zoneinfo.reset_tzpath([folder.resolve()])
    writer = csv.writer(sys.stdout, lineterminator="\n")
    writer.writerow(COLUMNS)
    for name, countries in zones_with_countries(folder / "zone1970.tab"):
        for moment, (offset_s, abbreviation, saving) in periods(zoneinfo.ZoneInfo(name)):
            begin = moment.strftime("%Y-%m-%dT%H:%M:%SZ")
            writer.writerow((name, begin, offset_s, abbreviation, "yes" if saving else "no", countries))


if __name__ == "__main__":
    main()
