"""Annotated types for the fields of records: each pairs a Python type with a field kind (``schemas.py``).

Error messages call the items of a list by the name given here: a `topic`, rather than the list `required`.
"""

from __future__ import annotations

from typing import Annotated, TypeAlias

from p2pledger.primitives.schema import fields as f
from p2pledger.primitives.schema.schemas import Row

Account: TypeAlias = Annotated[bytes, f.Account("account")]
Amount: TypeAlias = Annotated[int, f.Amount("amount")]
Approval: TypeAlias = Annotated[tuple[bytes, bytes], Row("approval", (f.PublicKey("key"), f.Signature("signature")))]
"""A validator's key and signature."""
AssetName: TypeAlias = Annotated[bytes, f.AssetName("asset")]
Country: TypeAlias = Annotated[str, f.Text("country", 2, 2)]
Day: TypeAlias = Annotated[int, f.Day("day")]
Digest: TypeAlias = Annotated[bytes, f.Digest("digest")]
Instrument: TypeAlias = Annotated[bytes, f.Instrument("instrument")]
OperationCode: TypeAlias = Annotated[int, f.OperationCode("operation")]
Price: TypeAlias = Annotated[int, f.Price("price")]
PublicKey: TypeAlias = Annotated[bytes, f.PublicKey("key")]
Rate: TypeAlias = Annotated[int, f.Rate("rate")]
Reference: TypeAlias = Annotated[bytes, f.Reference("reference")]
RegisterCode: TypeAlias = Annotated[bytes, f.RegisterCode("register")]
Salt: TypeAlias = Annotated[bytes, f.Salt("salt")]
Signature: TypeAlias = Annotated[bytes, f.Signature("signature")]
TimeMs: TypeAlias = Annotated[int, f.TimeMs("time_ms")]
TimeOfDay: TypeAlias = Annotated[int, f.TimeOfDay("time_of_day")]
Topic: TypeAlias = Annotated[str, f.Text("topic", 1, 16)]
UtcOffset: TypeAlias = Annotated[int, f.UtcOffset("utc_offset")]
Weekday: TypeAlias = Annotated[int, f.Weekday("weekday")]
Weight: TypeAlias = Annotated[int, f.Weight("weight")]
