"""Every time that the ledger accepts can be read from a table."""

from datetime import UTC, datetime

import pyarrow
import pytest

from p2pledger.oversight.data.arrow import values_of

LAST_MS = 253_402_300_799_999
LATEST_WAKE_UP_MS = (2**40 - 1) * 1_000


@pytest.mark.parametrize("unit", ["ms", "us"], ids=["Parquet", "SQL"])
def test_a_time_after_the_year_9999_is_a_number(unit):
    times = pyarrow.array([None, LAST_MS, LAST_MS + 1, LATEST_WAKE_UP_MS], pyarrow.timestamp("ms", "UTC"))
    batch = pyarrow.record_batch([times.cast(pyarrow.timestamp(unit, "UTC"))], ["wake_up_time"])
    last = datetime(9999, 12, 31, 23, 59, 59, 999_000, UTC)
    assert [value for (value,) in values_of(batch)] == [None, last, "253402300800000", "1099511627775000"]
