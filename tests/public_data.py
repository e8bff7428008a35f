"""Public data that tests compare with, and that is not in the repository (docs/internals/test-data.md)."""

import os
from pathlib import Path

import pytest

PAGE = "docs/internals/test-data.md"
SOURCES = (
    "actus",
    "corporate_actions",
    "fix",
    "gleif",
    "iso20022",
    "iso20022_schemas",
    "ocf",
    "offerings",
    "pfmi",
    "sse_600519",
    "trade_files",
    "vectors/confidential-proofs.json",
    "vectors/evm-cancun.jsonl.xz",
    "vectors/merkle",
    "vectors/rfc_sign.input.txt",
    "vectors/wycheproof_ed25519_test.json",
    "xetra_20170728",
    "xetra_examples",
)
"""The place of each source in the data folder."""
MISSING = "no public data: "
"""The start of the reason for a skip. The source follows."""


class PublicData:
    """The data folder. ``data / "ocf/vesting.json"`` returns the path, or skips the test if its source is absent.

    A source that is present but incomplete fails its tests.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def has(self, source: str) -> bool:
        return (self.folder / source).exists()

    def __truediv__(self, name: str) -> Path:
        source = next((each for each in SOURCES if Path(name).is_relative_to(each)), None)
        assert source, f"add the source of {name} to SOURCES and to {PAGE}"
        if not self.has(source):
            pytest.skip(MISSING + source)
        return self.folder / name


DATA = PublicData(Path(os.environ.get("P2PLEDGER_DATA") or Path(__file__).parents[2] / "shared" / "data").resolve())
