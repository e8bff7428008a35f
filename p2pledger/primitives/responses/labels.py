"""Labels: the names of accounts and securities as people read them."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Final

from p2pledger.primitives.deferred import dataclass
from p2pledger.primitives.names import asset_id, asset_text
from p2pledger.primitives.text.display import escape_invisible
lazy from p2pledger.primitives.responses.matching import Difference, TradeBreak

MAX_LABELS: Final = 1_000
"""The limit on identifiers in one query for labels."""
_ASSET_CODE: Final = re.compile(r"(?<![\w@(])[A-Z0-9]{1,12}@[A-Z0-9]{1,4}(?![\w@])")
"""An asset's code, unless it follows the bracket of a label."""


@dataclass(frozen=True, slots=True)
class LabelLine:
    id: bytes
    label: str


@dataclass(frozen=True, slots=True)
class Labels:
    """The labels that say more than an asset's code or a party's name, as far as the reader may know them."""

    lines: tuple[LabelLine, ...]


def security_label(asset: bytes, name: str) -> str:
    """Return a security's name and code, such as ``Bond 2032 (DE0001102580@CSD)``.

    The code always follows, because an issuer may choose any name.
    """
    code = asset_text(asset)
    return code if name.strip() in ("", code, code.partition("@")[0]) else f"{escape_invisible(name)} ({code})"


def assets_in(text: str) -> list[bytes]:
    """Return the assets that a text, such as the rule of a refusal, names by their codes."""
    return [asset_id(code) for code in _ASSET_CODE.findall(text)]


def label_assets(text: str, label_of: Callable[[bytes], str | None]) -> str:
    """Return a text with labels in place of the codes of assets. A code that has no label stays."""
    return _ASSET_CODE.sub(lambda code: label_of(asset_id(code[0])) or code[0], text)


def labelled_differences(
    line: TradeBreak, account_label: Callable[[bytes], str], asset_label: Callable[[bytes], str]
) -> list[Difference]:
    """Return a break's differences, with labels in place of the accounts' digits and the securities' codes."""
    legs = *line.ours.legs, *line.theirs.legs
    labels = {asset_text(leg.asset): asset_label(leg.asset) for leg in legs}
    labels |= {each.hex()[:16]: account_label(each) for leg in legs for each in (leg.giver, leg.taker)}

    def labelled(text: str) -> str:
        return re.sub(r"[\w@]+", lambda word: labels.get(word[0]) or word[0], text)

    return [
        replace(each, ours=labelled(each.ours), theirs=labelled(each.theirs))
        if each.field in ("accounts", "securities")
        else each
        for each in line.differences
    ]


def differences_text(differences: Iterable[Difference]) -> str:
    return "; ".join(f"{each.field.replace('_day', ' date')} {each.ours} against {each.theirs}" for each in differences)
