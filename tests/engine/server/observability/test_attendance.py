"""The entries of the query ``attendance``, for present and released clients."""

from p2pledger.engine.server.observability.attendance import Attendance

LINE = Attendance("Birch", bytes(32), proposed=1, missed=2, withheld=3, excused=4, passed=50)


def test_a_client_that_asks_for_passed_turns_gets_them():
    assert Attendance.decode(LINE.values(with_passed=True)) == LINE


def test_a_released_client_gets_six_fields_with_passed_turns_as_excused():
    assert LINE.values() == ("Birch", bytes(32), 1, 2, 3, 54)
    assert Attendance.decode(LINE.values()) == Attendance("Birch", bytes(32), 1, 2, 3, 54, 0)
