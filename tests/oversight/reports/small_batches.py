"""Makes a small market exercise the bulk reads of ``BulkState``."""

from p2pledger.market.features.settlement.views import selection
from p2pledger.market.index import packed_layer
from p2pledger.market.reading import access
from p2pledger.oversight.reports import bulk_state, instructions


def small_batches(patch):
    for name, value in {"_MIN_BATCH": 1, "_MAX_ANNOUNCED": 12, "_READS_PER_PAGE": 2, "_GROUP_PAGE_ROWS": 3}.items():
        patch.setattr(bulk_state, name, value)
    patch.setattr(bulk_state, "_MIN_UNPACKED", 3)
    patch.setattr(bulk_state, "_MIN_SPACING", 0)
    patch.setattr(bulk_state, "_READS_PER_INDEX_PAGES", 5)
    patch.setattr(selection, "_MIN_FILTERED", 1)
    patch.setattr(selection, "_KEYS_FOR_EACH", 8)
    patch.setattr(access, "_TASKS_AT_ONCE", 2)
    patch.setattr(access, "_FIRST_READ_AHEAD", 2)
    patch.setattr(instructions, "_OPEN_AT_ONCE", 5)
    patch.setattr(packed_layer, "_SPARSE_KEYS", 3)
