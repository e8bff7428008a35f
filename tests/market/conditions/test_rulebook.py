"""The rulebook names every operation once, by names short enough to stand in a receipt."""

import pytest

from p2pledger.market.conditions.rulebook import ARTICLES, BOOK, Article, article_of, name_of
from p2pledger.market.rule import MAX_RULE_BYTES
from p2pledger.primitives.chain.transactions import OPERATIONS


def test_every_operation_stands_under_exactly_one_article() -> None:
    named = [operation for article in ARTICLES for operation in article.operations]
    assert len(set(named)) == len(named)
    assert set(named) == {name_of(code) for code in OPERATIONS}
    for code in OPERATIONS:
        assert article_of(code) is BOOK[str(name_of(code))]


@pytest.mark.parametrize("article", ARTICLES, ids=lambda article: article.name)
def test_names_fit_into_a_receipt(article: Article) -> None:
    assert len(article.name.encode()) <= MAX_RULE_BYTES
    assert sum(other.name == article.name for other in ARTICLES) == 1


def test_each_article_has_a_number_of_its_own() -> None:
    assert len({kind.article.number for kind in OPERATIONS.values()}) == len(ARTICLES)


def test_there_is_no_operation_without_a_code() -> None:
    assert name_of(31) is None
    with pytest.raises(AssertionError, match="says nothing"):
        article_of(31)
