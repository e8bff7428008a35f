"""The codes of countries and currencies, from pycountry.

They are copied because pycountry, with its translations, would add 20 MiB to every installation.
"""

from collections.abc import Iterable
from pathlib import Path
from textwrap import fill

import pycountry

from p2pledger.primitives.text.currencies import ISO_CURRENCIES
from scripts.generate import PACKAGE, notice


def module(name: str, about: str, codes: Iterable[str]) -> str:
    listed = fill(" ".join(sorted(codes)), 116, initial_indent="    ", subsequent_indent="    ")
    head = f'"""{about}\n\n{notice("code_lists")}\n"""\n\nfrom typing import Final\n'
    return f'{head}\n{name}: Final = """\n{listed}\n"""\n'


def files() -> dict[Path, str]:
    countries = (each.alpha_2 for each in pycountry.countries)
    # pycountry drops a withdrawn currency, but reports of earlier trades still need it.
    currencies = {*ISO_CURRENCIES.split(), *(each.alpha_3 for each in pycountry.currencies)}
    about = "The currency codes of ISO 4217, including those withdrawn since MiFIR began to apply, and no minor units."
    folder = PACKAGE / "primitives" / "text"
    return {
        folder / "countries.py": module("ISO_COUNTRIES", "The country codes of ISO 3166-1 alpha-2.", countries),
        folder / "currencies.py": module("ISO_CURRENCIES", about, currencies),
    }
