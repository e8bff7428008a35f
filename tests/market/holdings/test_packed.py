"""Packed sets behave like dictionaries, and their pages stay small."""

import random

import pytest

from p2pledger.engine.ledger.books import Books
from p2pledger.market.conditions.retired import RetiredIds
from p2pledger.market.features.retention.feature import check_pages
from p2pledger.market.holdings.packed import MAX_ENTRIES
from tests.market.market_world import founded

KEYS = {
    "random": lambda chance, number: chance.randbytes(16),
    "ascending": lambda chance, number: (number + 1).to_bytes(16, "big"),
    "descending": lambda chance, number: (2**128 - 1 - number).to_bytes(16, "big"),
}


@pytest.mark.parametrize("order", KEYS)
def test_a_packed_set_agrees_with_a_dictionary(order):
    chance, model = random.Random(1), {}
    with founded().version.branch() as branch:
        books = Books(branch)
        for number in range(600):
            key = chance.choice(list(model)) if number % 7 == 6 else KEYS[order](chance, number)
            assert RetiredIds.find(books, key) == model.get(key)
            model[key] = chance.randbytes(4)
            RetiredIds.add(books, key, model[key])
            if number % 5 == 0:
                books.post(branch)
        books.post(branch)
        assert list(check_pages(branch)) == []
        assert len(list(books.rows(RetiredIds))) <= len(model) // (MAX_ENTRIES // 2)
        assert [item for _, page in books.rows(RetiredIds) for item in page.items()] == sorted(model.items())
        assert {key: RetiredIds.find(books, key) for key in model} == model
