"""p2pledger account follow: what is wrong is said, and not waited for."""

import pytest

from tests.cli.commands import Command


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "what"),
    [
        (("broker-1", "--asset", "CNY@ICBD"), "Did you mean CNY@ICBC"),
        (("brokr-1",), "Did you mean broker-1"),
        (("broker-1", "--after", "3-x"), "'3-x' is not a cursor"),
        (("broker-1", "--until", "soon"), "'soon' is not a height"),
        (("broker-1",), "keeps no history index"),
    ],
)
def test_who_would_wait_in_vain_is_told_why(
    p2pledger: Command, place: tuple[str, str], arguments: tuple[str, ...], what: str
) -> None:
    done = p2pledger("account", "follow", *arguments, *place)
    assert (done.code, done.data) == (2, "")
    assert what in done.talk
