"""The response of the view ``contract_texts``."""

from __future__ import annotations

from p2pledger.primitives.deferred import dataclass


@dataclass(frozen=True, slots=True)
class ContractTexts:
    """The encoded operations that carry the hashes of a contract's texts.

    ``agreement`` is its ``agree_contract``. ``margin`` is its latest ``agree_margin`` if that has a text, else empty.
    """

    agreement: bytes
    margin: bytes
