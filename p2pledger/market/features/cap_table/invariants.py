"""Invariants of cap tables."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator

from p2pledger.engine.ledger.books import Books, Readable
from p2pledger.engine.ledger.tables import Asset, Holding
from p2pledger.market.conditions.certificates import CertificateRow, ClassRow, GrantOfClass, HolderRow
from p2pledger.market.conditions.options import GrantRow
from p2pledger.market.conditions.reorganisations import converting_assets
from p2pledger.market.features.cap_table.classes import PoolRow
from p2pledger.market.features.cap_table.grants import GrantOfHolder, look_ups
from p2pledger.market.holdings.flags import AssetFlag
from p2pledger.primitives.names import asset_text


def check_cap_tables(state: Readable) -> Iterator[str]:
    """Check certificates against holdings, and all sums and look-ups against certificates and grants."""
    books = Books(state)
    classes = {row.terms.asset: row for _, row in books.rows(ClassRow)}
    if classes.keys() != {asset for asset, row in books.rows(Asset) if row.flags & AssetFlag.CERTIFICATED}:
        yield "the flag CERTIFICATED differs from the share classes"
    holders = {key[1:49]: row for key, row in books.rows(HolderRow)}
    for asset, row in classes.items():
        own = {key: each for key, each in holders.items() if key[:16] == asset}
        sums = [sum(getattr(each, name) for each in own.values()) for name in ("shares", "unissued", "options")]
        if sums != [row.shares, row.unissued, row.options]:
            yield f"the sums of {asset_text(asset)} differ from its holders"
        held = {key: each.total for key, each in books.rows(Holding, asset)}
        for key in () if asset in converting_assets(books) else sorted({*held, *own}):
            holder = own.get(key, HolderRow())
            is_waiting = row.is_certifying and key > row.cursor and not holder.certificates
            if holder.shares - holder.unissued != held.get(key, 0) and not is_waiting:
                yield f"the certificates of {key[16:].hex()} differ from its holding of {asset_text(asset)}"
    live = (row.terms for _, row in books.rows(CertificateRow) if not row.ended_ms)
    listed = Counter((key, *each) for key, row in holders.items() for each in row.certificates)
    if listed != Counter((each.asset + each.holder, each.label, each.quantity) for each in live):
        yield "the live certificates differ from those of the holders"
    grants = [row for _, row in books.rows(GrantRow) if row.outstanding]
    by_holder, by_pool = Counter[bytes](), Counter[tuple[bytes, str]]()
    for grant in grants:
        by_holder[grant.terms.asset + grant.terms.holder] += grant.outstanding
        by_pool[grant.company, grant.terms.pool] += grant.outstanding
    if by_holder != Counter({key: row.options for key, row in holders.items()}):
        yield "the options of the holders differ from their grants"
    for key, pool in books.rows(PoolRow):
        if pool.options != by_pool[key[1:33], pool.terms.name]:
            yield f"pool {pool.terms.name} differs from its grants"
    stored = {key for kind in (GrantOfClass, GrantOfHolder) for key, _ in books.rows(kind)}
    if stored != {key for grant in grants for key in look_ups(grant)}:
        yield "the look-ups of grants differ from the open grants"
