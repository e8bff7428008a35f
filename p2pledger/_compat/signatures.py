"""Keeps the released signatures of names that now take the catalogue. ``moved.py`` lists their old paths."""

from functools import partial
from types import MappingProxyType

from p2pledger.market.catalogue import CATALOGUE
from p2pledger.market.features.escrow.invariants import check_encumbrances
from p2pledger.market.features.orders.seizure import seize
from p2pledger.primitives.market.orders import Appeal, Order

ORDER_RULES = MappingProxyType({kind: CATALOGUE.rules[kind] for kind in (Order, Appeal)})
check_escrows = partial(check_encumbrances, CATALOGUE)
take_all = partial(seize, CATALOGUE)
