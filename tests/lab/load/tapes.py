"""Writes small trade tapes."""

import gzip
from pathlib import Path

HEADER = (
    "ISIN,Mnemonic,SecurityDesc,SecurityType,Currency,SecurityID,Date,Time,"
    "StartPrice,MaxPrice,MinPrice,EndPrice,TradedVolume,NumberOfTrades\n"
)
ROW = (
    '"DE000A0D6554","NDX1","NORDEX SE O.N.","Common stock","EUR",2504290,'
    "2017-07-28,07:00,11.855,11.885,11.85,11.875,3777,6\n"
)


def write(folder: Path, *rows: str, name: str = "a.csv.gz") -> Path:
    with gzip.open(folder / name, "wt", encoding="utf-8") as file:
        file.write(HEADER + "".join(rows))
    return folder
