"""Lets tests write history under retired rules versions. The product has no switch for that, so they patch it."""

from contextlib import contextmanager

import pytest

from p2pledger.primitives.chain import retired_rules
from p2pledger.primitives.chain.versions import FIRST_RULES


def allow_retired_rules(monkeypatch):
    monkeypatch.setattr(retired_rules, "_OLDEST_BUSINESS_RULES", FIRST_RULES)


@contextmanager
def retired_rules_allowed():
    """Like the fixture ``retired_rules``, for a part of a test or a fixture of a wider scope."""
    with pytest.MonkeyPatch.context() as monkeypatch:
        allow_retired_rules(monkeypatch)
        yield
