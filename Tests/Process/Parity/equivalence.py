"""Decides whether two texts differ only in the ids and times that each server made during the test."""

import re
import time
from bisect import bisect
from datetime import datetime
from email.utils import parsedate_to_datetime

UUID = r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
# PDS gives these to new list items.
ITEM_ID = r"(?<![\w-])[0-9A-F]{12}(?![\w-])"
# A page token contains the time of the first page.
PAGE_TOKEN = r"(?<=_page=)[\w-]+"
INSTANT = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:\d\d)"
HTTP_DATE = r"[A-Z][a-z]{2}, \d\d [A-Z][a-z]{2} \d{4} \d\d:\d\d:\d\d GMT"
# Milliseconds or microseconds since 1970, in the records that EPS keeps for itself.
COUNT_OF_TIME = r"\b[12]\d{12}(?:\d{3})?\b"

IDS = re.compile(f"{UUID}|{ITEM_ID}|{PAGE_TOKEN}", re.ASCII)
VARIABLE = re.compile(f"({IDS.pattern}|{INSTANT}|{HTTP_DATE}|{COUNT_OF_TIME})", re.ASCII)
CONTEXT_CHARACTERS = 120


def masked(text: str) -> str:
    """A sort key that is the same at both servers."""
    return VARIABLE.sub("*", text)


def _span(text: str) -> tuple[int, int]:
    """The first and last microsecond that a time stands for."""
    if text.isdigit():
        return int(text.ljust(16, "0")), int(text.ljust(16, "9"))
    moment = parsedate_to_datetime(text) if text.endswith("GMT") else datetime.fromisoformat(text)
    digits = len(fraction[1]) if (fraction := re.search(r"\.(\d+)", text)) else 0
    first = round(moment.timestamp() * 1e6)
    return first, first + 10 ** max(0, 6 - digits) - 1


def _is_time(text: str) -> bool:
    return ":" in text or (len(text) > 12 and text.isdigit())


def _split(name: str) -> tuple[int, str]:
    """EPS derives several UUIDs from one by an exclusive or on the first digit. They share the rest."""
    return (int(name[0], 16), name[1:]) if re.fullmatch(UUID, name) else (0, name)


class Equivalence:
    """Ids correspond one to one. An id that was in the copied data, in a request or in both responses corresponds to itself.

    Two times correspond if both servers read their clocks during the same exchange.
    """

    def __init__(self) -> None:
        # For the rest of each old id: the exclusive or of the first digits, and the rest of the new id.
        self.new_ids: dict[str, tuple[int, str]] = {}
        self.old_ids: dict[str, str] = {}
        # When each exchange began, in microseconds.
        self.starts: list[int] = []

    def begin_exchange(self) -> None:
        self.starts.append(time.time_ns() // 1000)

    def translate(self, text: str) -> str:
        """What to send to the new server in place of a text for the old one. Unknown ids are the client's own."""
        def replace(match: re.Match[str]) -> str:
            digit, rest = _split(match[0])
            self.old_ids.setdefault(rest, rest)
            flips, new = self.new_ids.setdefault(rest, (0, rest))
            return new if rest == match[0] else f"{digit ^ flips:x}{new}"

        return IDS.sub(replace, text)

    def sort_key(self, text: str) -> str:
        """The same for corresponding texts of both servers. It leaves out the ids that are not known yet."""
        def replace(match: re.Match[str]) -> str:
            rest = _split(match[0])[1]
            return self.old_ids.get(rest, rest if rest in self.new_ids else "")

        return IDS.sub(replace, text)

    def difference(self, old: str, new: str) -> str | None:
        """The surroundings of the first difference. Corresponding ids are remembered, also those after it."""
        olds, news = VARIABLE.split(old), VARIABLE.split(new)
        wrong = [index for index, (ours, theirs) in enumerate(zip(olds, news, strict=False))
                 if not (self._corresponds(ours, theirs) if index % 2 else ours == theirs)]
        if not wrong and len(olds) == len(news):
            return None
        index = wrong[0] if wrong else min(len(olds), len(news)) - 1
        same = 0
        while same < len(olds[index]) and olds[index][same] == news[index][same:same + 1]:
            same += 1

        def excerpt(text: str, parts: list[str]) -> str:
            offset = sum(map(len, parts[:index])) + same
            return repr(text[max(0, offset - CONTEXT_CHARACTERS):offset + CONTEXT_CHARACTERS])

        return f"old {excerpt(old, olds)}\nnew {excerpt(new, news)}"

    def _corresponds(self, old: str, new: str) -> bool:
        if len(old) != len(new) or _is_time(old) != _is_time(new):
            return False
        if _is_time(old):
            return old == new or self._is_same_moment(old, new)
        (old_digit, old_rest), (new_digit, new_rest) = _split(old), _split(new)
        pairing = (old_digit ^ new_digit, new_rest)
        if old_rest not in self.new_ids and new_rest not in self.old_ids:
            self.new_ids[old_rest], self.old_ids[new_rest] = pairing, old_rest
        return self.new_ids.get(old_rest) == pairing

    def _is_same_moment(self, old: str, new: str) -> bool:
        spans = _span(old), _span(new)
        if max(first for first, _ in spans) > time.time_ns() // 1000:
            return False
        earliest = max(bisect(self.starts, first) for first, _ in spans)
        return max(earliest, 1) <= min(bisect(self.starts, last) for _, last in spans)
