"""Flame graphs: what `perf script` prints, added up and drawn as one SVG file that needs nothing else.

A frame is as wide as the share of samples in which it was on a thread's stack, and stands on the one that
called it. Colours tell the libraries apart.
"""

import html
import re
import shutil
import subprocess
import tempfile
import zlib
from pathlib import Path, PurePath

# A second, for each thread; no divisor of what timers go by.
SAMPLES = 499
# The fields to ask `perf script` for.
FIELDS = "comm,ip,sym,dso"
FRAME = re.compile(r"\s+[0-9a-f]+ (.*) \((.*)\)$")
UNKNOWN = "[unknown]"
ROW = 17
# Of all samples: what is narrower is left out.
NARROWEST = 0.0005
SCRIPT = """
const frames = Array.from(document.querySelectorAll("svg > svg"));
for (const chosen of frames) chosen.onclick = () => {
  const start = +chosen.dataset.start, share = +chosen.dataset.share;
  for (const frame of frames) {
    const left = Math.max(0, (+frame.dataset.start - start) / share);
    const right = Math.min(1, (+frame.dataset.start + +frame.dataset.share - start) / share);
    frame.style.display = right - left > %s ? "" : "none";
    frame.setAttribute("x", left * 100 + "%%");
    frame.setAttribute("width", Math.max(0, right - left) * 100 + "%%");
  }
};
""" % NARROWEST


def record(pids, seconds, copy_stacks=False):
    """Stacks of all threads of some processes, as text."""
    with tempfile.TemporaryDirectory() as folder:
        data = Path(folder) / "perf.data"
        run(["perf", "record", "--quiet", "--freq", SAMPLES, "--call-graph",
             "dwarf" if copy_stacks else "fp", "--pid", ",".join(map(str, pids)), "--output", data, "--", "sleep",
             seconds])
        return run(["perf", "script", "--input", data, "--fields", FIELDS, "--no-inline"])


def run(words):
    answer = subprocess.run([str(word) for word in words], capture_output=True, text=True, errors="replace")
    if answer.returncode != 0:
        raise ValueError(f"{words[0]} {words[1]}: {answer.stderr.strip() or 'the process has ended'}")
    return answer.stdout


def stacks(text):
    """What `perf script -F comm,ip,sym,dso` printed: of each sample the thread, then (function, library) from
    the outermost call inwards."""
    found = []
    for block in text.split("\n\n"):
        thread, *lines = block.strip("\n").split("\n")
        if not thread.strip():
            continue
        frames = []
        for line in lines:
            # Of a program that has been replaced since it was started.
            match = FRAME.match(line.replace(" (deleted)", ""))
            if match is None:
                continue
            function, library = match[1], PurePath(match[2]).name
            if function != UNKNOWN:
                frames.append((function, library))
            # Without a library, too, the address is no one's: the stack could not be followed.
            elif library != UNKNOWN and frames[-1:] != [(f"[{library}]", library)]:
                frames.append((f"[{library}]", library))
        found.append([(thread.strip(), ""), *reversed(frames)])
    return found


def demangled(found):
    """The same with the names of Swift's functions as they are in the source, if the toolchain is here."""
    names = sorted({function for stack in found for function, _ in stack if "$s" in function})
    if not names or shutil.which("swift") is None:
        return found
    answer = subprocess.run(["swift", "demangle", "--simplified"], input="\n".join(names) + "\n",
                            capture_output=True, text=True, check=True, timeout=300)
    readable = dict(zip(names, answer.stdout.splitlines(), strict=True))
    return [[(readable.get(function, function), library) for function, library in stack] for stack in found]


class Frame:
    """A function under the calls that led to it."""

    def __init__(self):
        self.samples = 0
        self.calls = {}

    def add(self, stack):
        self.samples += 1
        frame = self
        for call in stack:
            frame = frame.calls.setdefault(call, Frame())
            frame.samples += 1


def svg(found, title):
    """The picture of all stacks. A click on a frame shows it alone, one on the lowest shows all again."""
    everything = Frame()
    for stack in found:
        everything.add(stack)
    drawn = list(placed(everything, (title, ""), 0, 0, everything.samples))
    height = (max(row for row, *_ in drawn) + 1) * ROW
    lines = [f'<svg xmlns="http://www.w3.org/2000/svg" width="100%" height="{height}" '
             'font-family="monospace" font-size="12">',
             "<style>svg > svg { cursor: pointer } rect { stroke: white; stroke-width: 0.5 }</style>"]
    for row, (function, library), start, samples in drawn:
        left, share = start / everything.samples, samples / everything.samples
        place = f" ({library})" if library else ""
        lines.append(
            f'<svg data-start="{left:.6f}" data-share="{share:.6f}" x="{left:.4%}" width="{share:.4%}" '
            f'y="{height - (row + 1) * ROW}" height="{ROW}">'
            f"<title>{html.escape(function + place)}: {samples:,} samples, {share:.1%}</title>"
            f'<rect width="100%" height="100%" fill="{colour(library)}"/>'
            f'<text x="3" y="12">{html.escape(function)}</text></svg>')
    return "\n".join([*lines, f"<script><![CDATA[{SCRIPT}]]></script>", "</svg>", ""])


def placed(frame, call, row, start, everything):
    """Each frame with its row, the lowest first, and the samples to the left of it."""
    yield row, call, start, frame.samples
    # By name, so that two pictures can be compared.
    for inner, called in sorted(frame.calls.items(), key=lambda one: one[0]):
        if called.samples >= NARROWEST * everything:
            yield from placed(called, inner, row + 1, start, everything)
        start += called.samples


def colour(library):
    return f"hsl({zlib.crc32(library.encode()) % 360}, 60%, 80%)"
