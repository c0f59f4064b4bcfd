"""The README's figures. It has none from a suite that other work disturbed."""

from . import estimates
from .markdown import number
from .run import Run

OVERLOADED = "Queueing raises these latencies, and batching lowers the CPU per request."


def national(run: Run) -> str:
    large = run.of("national", " patients")[-1]
    highest = large["highest"]
    held = f"The highest rate that holds in a run of ten seconds is {highest['rate']:,.0f} a second." if highest["rate"] else "**No rate held.**"
    if not large["holds"]:
        held = f"**That rate overloaded the machine.** {OVERLOADED}\n{held}"
    return ("The [national workload](docs/benchmarks.md#the-national-workload) mixes PDS, prescriptions, summaries, pointers and clinical FHIR for\n"
            f"{large['patients']:,} patients, on three zones with TLS, JWTs, the record policy, auditing of reads, encryption at rest and the archive.\n"
            f"At {large['rate']:,g} requests a second, a request costs **{number(large['cpu_us'] / 1000)} ms of CPU** over all three "
            f"members, with a p50 of {number(large['p50_ms'])} ms and a p99 of {number(large['p99_ms'])} ms.\n{held}\n\n"
            "![Latency of the national workload while a zone is lost and returns, and after a restore](docs/images/national-latency.svg)")


def size(run: Run) -> str:
    mix, nation = run.one("size", "mix"), estimates.size_nation(run)
    return (f"With [{mix['patients']:,} patients](docs/benchmarks.md#ten-million-patients), a cache of {number(mix['cache_percent'])}% of the state and 1 ms for "
            f"each table read, one member serves {number(mix['rate'])} requests\nof the national mix a second. An offline restore takes "
            f"{estimates.duration(run.one('size', 'offline')['seconds'])} until searches work.\n\n"
            f"**An estimate, not a measurement:** [scaled](docs/benchmarks.md#sizing) to 90 million patients at 3,500 requests a second, each of three members needs\n"
            f"{nation.cores} cores, {number(nation.cache_gb)} GB of cache and {nation.disk_gb:,} GB of disk. On the measured machine, the restore would take "
            f"{estimates.duration(nation.offline_seconds)},\nand the busiest thread would need {number(mix['busiest_thread_percent'])}% of a core. "
            "Thread pools grow with the cores; that gain is not measured.")


def fhir(run: Run) -> str:
    base = run.of("fhir", " resources")[-1]
    return (f"One member validates and [imports](docs/benchmarks.md#fhir) {number(base['import_rate'])} Synthea resources a second; PostgreSQL stores "
            f"{number(base['postgresql_rate'])} as `jsonb` with a GIN index.\nAmong {base['resources']:,} resources, a search for one patient's "
            f"Observations takes {number(base['code_ms'])} ms.")


def headlines(run: Run) -> str:
    paragraphs, notes = [], []
    for suite, (subject, paragraph) in {"national": ("the national workload", national), "size": ("a national cluster's size", size),
                                        "fhir": ("FHIR", fhir)}.items():
        if suite in run.provisional_suites():
            notes.append(f"There is no figure here for {subject}: other work disturbed `bench {suite}`.")
        else:
            paragraphs.append(paragraph(run))
    return "\n\n".join([*paragraphs, "\n".join(notes)]).strip()
