"""Compares an answer in JSON with the one that a release gave."""

from collections.abc import Iterator


def answer_faults(before: object, now: object, where: str = "answer") -> Iterator[str]:
    """Two answers in JSON to one question: each field that was there has its value; there may be more fields.

    A field `sentence` is for people, who may be told more; a text it remains. `cells` are those of a table, to which
    more may be added at the end.
    """
    if isinstance(before, dict) and isinstance(now, dict):
        for name, value in before.items():
            if name == "sentence" and value and now.get(name) and isinstance(now[name], str):
                continue
            if name == "cells" and isinstance(value, list) and isinstance(now.get(name), list):
                yield from answer_faults(value, now[name][: len(value)], f"{where}.{name}")
            elif name in now:
                yield from answer_faults(value, now[name], f"{where}.{name}")
            else:
                yield f"{where}.{name} is gone"
    elif isinstance(before, list) and isinstance(now, list) and len(before) == len(now):
        for place, (old, new) in enumerate(zip(before, now, strict=True)):
            yield from answer_faults(old, new, f"{where}[{place}]")
    elif before != now or type(before) is not type(now):
        yield f"{where} was {before!r} and is {now!r}"
