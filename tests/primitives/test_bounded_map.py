"""The map evicts in the order of a dict, on which the simulator's traces depend."""

import random
from copy import deepcopy

from p2pledger.primitives.bounded_map import BoundedMap


def test_order_and_evictions_agree_with_a_dict():
    rng, bounded, model = random.Random(0), BoundedMap(limit=5), {}
    for value in range(500):
        key, renews = rng.randrange(10), rng.random() < 0.5
        if renews:
            model.pop(key, None)
        model[key] = value
        first = next(iter(model))
        evicted = (first, model.pop(first)) if len(model) > 5 else None
        assert (bounded.put_newest if renews else bounded.put)(key, value) == evicted
        assert list(bounded.items()) == list(model.items())
        assert (bounded.oldest_key(), bounded.oldest_value()) == next(iter(model.items()))
        if value % 7 == 0:
            assert bounded.pop_oldest() == model.pop(next(iter(model)))
            bounded = deepcopy(bounded)
