"""The tables of omnibus accounts' customers. Even in an open network, only readers that may look through get rows."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from p2pledger.engine.ledger.tables import NOBODY, Table
from p2pledger.market.conditions.custody import Beneficiary
from p2pledger.market.conditions.parties import SubAccount
from p2pledger.oversight.data.columns import Row
from p2pledger.oversight.data.source import Source, pages
from p2pledger.primitives.text.amounts import decimal_text


def _row_filter(source: Source) -> Callable[[int, bytes, bytes | None, bytes], bool]:
    wanted, reader = source.selection, source.reader

    def shows(height: int, omnibus: bytes, asset: bytes | None, customer: bytes) -> bool:
        if customer == NOBODY or (asset and wanted.asset not in (b"", asset)):
            return False
        is_selected = wanted.party == customer or source.is_of_party(height, omnibus)
        return is_selected and (reader is None or reader.looks_through(omnibus, asset, customer))

    return shows


def customer_shares(source: Source) -> Iterator[Row]:
    shows = _row_filter(source)
    changes = source.index.rows_between(Table.BENEFICIARIES, source.selection.first, source.selection.last)
    for page in pages((at, key, row) for at, key, row in changes if shows(at, key[:32], key[32:48], key[48:])):
        owners = source.owners((each for _, key, _ in page for each in (key[:32], key[48:])))
        for height, key, row in page:
            omnibus, (asset, decimals), customer = key[:32], source.asset(key[32:48]), key[48:]
            earlier = source.index.row(Table.BENEFICIARIES, key, height - 1) if height else None
            before, after = (Beneficiary.decode(each).amount if each else 0 for each in (earlier, row))
            names = omnibus.hex(), owners.name(omnibus, height), customer.hex(), owners.name(customer, height)
            yield height, asset, *names, decimal_text(after, decimals), decimal_text(after - before, decimals)


def sub_accounts(source: Source) -> Iterator[Row]:
    height, shows = source.selection.last, _row_filter(source)
    rows = source.books.rows(SubAccount)
    for page in pages((key[1:33], row) for key, row in rows if shows(height, row.omnibus, None, row.customer)):
        owners = source.owners((each for account, row in page for each in (account, row.customer)))
        for account, row in page:
            names = account.hex(), owners.name(account, height), row.customer.hex(), owners.name(row.customer, height)
            yield height, *names, row.omnibus.hex()
