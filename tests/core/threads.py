"""Runs functions in several threads at once."""

import threading
from typing import Any


def in_threads(*works: Any) -> None:
    """Runs the works beside each other; the first failure of any of them is the failure of the test."""
    failures: list[BaseException] = []

    def guarded(work: Any) -> None:
        try:
            work()
        except BaseException as failure:  # also what pytest raises
            failures.append(failure)

    threads = [threading.Thread(target=guarded, args=(work,)) for work in works]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if failures:
        raise failures[0]
