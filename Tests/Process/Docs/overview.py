"""Draws docs/images/overview.svg, the picture of the whole system. Run it without arguments after a change."""

from pathlib import Path
from xml.sax.saxutils import escape

PICTURE = Path(__file__).resolve().parents[3] / "docs/images/overview.svg"
COMMAND = "python3 Tests/Process/Docs/overview.py"
WIDTH, HEIGHT = 900, 372
INK, EDGE, GREY, BLUE, WHITE = "#212b32", "#4c6272", "#f0f4f5", "#d9ebfa", "#fff"
LINE_HEIGHT = 18
# Generous widths of a character in DejaVu Sans, which is among the widest of the usual sans-serif fonts.
TITLE_CHARACTER, TEXT_CHARACTER = 9.4, 7.2

Frame = tuple[int, int, int, int]  # Left, top, width and height.


def rectangle(frame: Frame, fill: str) -> str:
    left, top, width, height = frame
    return f'<rect x="{left}" y="{top}" width="{width}" height="{height}" rx="6" fill="{fill}" stroke="{EDGE}"/>'


def text(x: int, y: int, words: str, is_title: bool = False) -> str:
    style = ' font-size="14" font-weight="bold"' if is_title else ""
    return f'<text x="{x}" y="{y}"{style}>{escape(words)}</text>'


def box(frame: Frame, fill: str, title: str, *lines: str) -> str:
    """A rectangle with centred text, which must fit."""
    left, top, width, height = frame
    widest = max([len(title) * TITLE_CHARACTER, *(len(line) * TEXT_CHARACTER for line in lines)])
    if widest > width - 8 or (len(lines) + 1) * LINE_HEIGHT > height - 8:
        raise ValueError(f"the text of the box {title!r} does not fit")
    first = top + (height - len(lines) * LINE_HEIGHT) // 2 + 5
    rows = [text(left + width // 2, first + row * LINE_HEIGHT, words, row == 0) for row, words in enumerate((title, *lines))]
    return "\n".join([rectangle(frame, fill), *rows])


def arrow(x: int, y: int, right: int, down: int) -> str:
    """A horizontal or vertical arrow from a point."""
    dx, dy = (right > 0) - (right < 0), (down > 0) - (down < 0)
    head = f"m{-8 * dx - 5 * dy} {-8 * dy - 5 * dx}L{x + right} {y + down}l{-8 * dx + 5 * dy} {-8 * dy + 5 * dx}"
    return f'<path d="M{x} {y}l{right} {down}{head}" fill="none" stroke="{EDGE}" stroke-width="2"/>'


def clients() -> list[str]:
    columns = [(("GPs and pharmacies", "prescribe and dispense"), ("NHS APIs", "PDS, EPS, SCR, NRL, ODS")),
               (("Apps and analysts", "search, subscribe, export"), ("FHIR R4", "with SQL on FHIR views")),
               (("Other services", "Swift and etcd clients"), ("Key-value APIs", "etcd v3 and records"))]
    parts = []
    for index, (client, api) in enumerate(columns):
        left = 24 + 220 * index
        parts += [box((left, 10, 210, 52), GREY, *client), arrow(left + 105, 62, 0, 38), box((left, 102, 210, 52), WHITE, *api)]
    return parts


def storage() -> list[str]:
    parts = [box((24, 166, 650, 52), WHITE, "Access control", "tokens and roles, the record policy, and the audit log")]
    for index in range(3):
        left = 24 + 240 * index
        parts.append(box((left, 230, 170, 76), WHITE, f"Zone {index + 1}", "spined with RocksDB,", "encrypted at rest"))
        if index:
            parts += [arrow(left - 35, 274, 33, 0), arrow(left - 35, 274, -33, 0), text(left - 35, 262, "Raft")]
    return [*parts, text(349, 339, "One cluster, which keeps serving when a zone is lost", is_title=True)]


def surroundings() -> list[str]:
    return [box((726, 86, 164, 66), GREY, "Large documents", "optional, in S3"), arrow(688, 119, 36, 0),
            box((726, 168, 164, 76), GREY, "Backups", "encrypted and signed,", "locked in S3"), arrow(688, 206, 36, 0),
            arrow(808, 244, 0, 38),
            box((726, 284, 164, 76), GREY, "spinectl recover", "undoes an attack,", "keeps honest writes"), arrow(726, 322, -36, 0)]


def svg() -> str:
    return "\n".join([
        (f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {HEIGHT}" font-family="sans-serif" font-size="13" '
         f'text-anchor="middle" fill="{INK}">'),
        f"<!-- Written by {COMMAND} -->", "<title>The Spine record store</title>",
        f'<rect width="{WIDTH}" height="{HEIGHT}" fill="{WHITE}"/>', rectangle((10, 86, 678, 274), BLUE),
        *clients(), *storage(), *surroundings(), "</svg>\n"])


if __name__ == "__main__":
    PICTURE.write_text(svg(), encoding="utf-8")
    print(f"wrote {PICTURE}")
