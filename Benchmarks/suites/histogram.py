"""Latencies as HdrHistogram keeps them: what the load generator counts, added up, read and encoded."""

import base64
import struct
import zlib

# As in Benchmarks/LoadGenerator/Histogram.swift: three significant digits.
DOUBLING_BITS = 10
DIGITS = 3
VALUE_MAX = 3_600_000_000


def cell_of(value):
    shift = max(0, value.bit_length() - DOUBLING_BITS - 1)
    return (shift << DOUBLING_BITS) + (value >> shift)


def value_of(cell):
    """The highest value that a cell counts, as HdrHistogram reports it."""
    if cell < 2 << DOUBLING_BITS:
        return cell
    shift = (cell >> DOUBLING_BITS) - 1
    return (((cell - (shift << DOUBLING_BITS)) + 1) << shift) - 1


class Histogram:
    """Counts by cell; values are microseconds."""

    def __init__(self, cells=()):
        self.counts = {}
        for cell, count in cells:
            self.counts[cell] = self.counts.get(cell, 0) + count

    def __add__(self, other):
        return Histogram([*self.counts.items(), *other.counts.items()])

    @property
    def total(self):
        return sum(self.counts.values())

    def percentile(self, percent):
        """None when nothing was counted."""
        left = max(1, -(-self.total * percent // 100))
        for cell in sorted(self.counts):
            left -= self.counts[cell]
            if left <= 0:
                return value_of(cell)
        return None

    def at_most(self, value):
        """How many were no higher."""
        last = cell_of(value)
        return sum(count for cell, count in self.counts.items() if cell <= last)

    def corrected(self, interval):
        """With the requests that clients would have sent while they waited: HdrHistogram's
        copyCorrectedForCoordinatedOmission. `interval` is the time in which a client expects to send
        its next one."""
        cells = list(self.counts.items())
        for cell, count in self.counts.items():
            missing = value_of(cell) - interval
            while interval > 0 and missing >= interval:
                cells.append((cell_of(int(missing)), count))
                missing -= interval
        return Histogram(cells)

    @classmethod
    def decoded(cls, text):
        """From `encoded`."""
        packed = base64.b64decode(text)
        body = zlib.decompress(packed[8:])[40:]
        cells, cell, at = [], 0, 0
        while at < len(body):
            value, at = unzigzag(body, at)
            if value < 0:
                cell -= value
            else:
                cells.append((cell, value))
                cell += 1
        return cls(cells)

    def encoded(self):
        """HdrHistogram's compressed encoding, V2, which its tools read."""
        body = bytearray()
        at = 0
        for cell in sorted(self.counts):
            if cell > at:
                body += zigzag(at - cell)  # a run of zeroes
            body += zigzag(self.counts[cell])
            at = cell + 1
        payload = struct.pack(">iiiiqqd", 0x1C849303 | 0x10, len(body), 0, DIGITS, 1, VALUE_MAX,
                              1.0) + body
        packed = zlib.compress(payload)
        return base64.b64encode(struct.pack(">ii", 0x1C849304 | 0x10, len(packed)) + packed).decode()


def zigzag(value):
    """A signed number in ZigZag and LEB128; the ninth byte, if there is one, holds eight bits."""
    rest = (value << 1) ^ (value >> 63)
    out = bytearray()
    while rest > 0x7F and len(out) < 8:
        out.append(rest & 0x7F | 0x80)
        rest >>= 7
    out.append(rest)
    return bytes(out)


def unzigzag(body, at):
    """The number that begins at a place, and where the next one does."""
    value = shift = 0
    while True:
        byte = body[at]
        at += 1
        value |= (byte & 0x7F) << shift
        shift += 7
        if byte < 0x80:
            return (value >> 1) ^ -(value & 1), at
