"""A state without its indexes."""

from p2pledger.engine.ledger.tables import Table
from p2pledger.market.reading.indexes import IndexCount, IndexPage, IndexProgress


def without_indexes(version):
    with version.branch() as branch:
        for kind in (IndexPage, IndexCount, IndexProgress):
            branch.delete_prefix(Table.SHARED, kind.prefix())
        return branch.commit()
