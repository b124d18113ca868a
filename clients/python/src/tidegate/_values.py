"""Parses numbers and dates as policies do."""

import math
import re
from datetime import date

_NUMBER = re.compile(r"[+-]?(\d+(\.\d*)?|\.\d+)([eE][+-]?\d+)?", re.ASCII)
_EPOCH = re.compile(r"(?=\d{5})0*(\d{1,16})", re.ASCII)
_DATE = re.compile(
    r"(\d{4})(?:-(\d\d)(?:-(\d\d)"
    r"(?:T(\d\d):(\d\d)(?::(\d\d)(?:\.(\d+))?)?(?:Z|([+-])(\d\d):(\d\d)))?)?)?",
    re.ASCII,
)
_DAYS_IN_400_YEARS = 146_097


def parse_number(text: str) -> float:
    """Returns NaN, which fails every comparison, if the text is not a number."""
    return float(text) if _NUMBER.fullmatch(text) else math.nan


def parse_date(text: str) -> int | float:
    """Returns milliseconds since the Unix epoch, or NaN if the text is not a date."""
    if match := _EPOCH.fullmatch(text):
        millis = int(match[1]) * 1000
        return millis if millis < 2**63 else math.nan
    if not (match := _DATE.fullmatch(text)):
        return math.nan
    hour, minute, second, zone_hours, zone_minutes = (int(match[n] or 0) for n in (4, 5, 6, 9, 10))
    if hour > 24 or minute > 59 or second > 60:
        return math.nan
    # `date` has no year 0, but the calendar repeats every 400 years.
    cycle, year = divmod(int(match[1]) - 2000, 400)
    try:
        day = date(2000 + year, int(match[2] or 1), int(match[3] or 1))
    except ValueError:
        return math.nan
    days = (day - date(1970, 1, 1)).days + cycle * _DAYS_IN_400_YEARS
    offset = (zone_hours * 60 + zone_minutes) * (-1 if match[8] == "-" else 1)
    seconds = ((days * 24 + hour) * 60 + minute - offset) * 60 + second
    return seconds * 1000 + int((match[7] or "").ljust(3, "0")[:3])
