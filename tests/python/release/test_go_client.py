"""The Go client under the race detector, which has to recompile every dependency."""

from support.drivers.go import go


def test_has_no_data_races():
    go("test", "-race", "-count=5", ".")
