"""The tables, sentences and charts that the templates name, from one run."""

from collections import defaultdict
from dataclasses import dataclass

from suites import head_to_head, latency_chart, load, size_report
from suites.fhir import CLIENTS, MANY_CLIENTS, WIDE_SEARCHES
from suites.histogram import Histogram
from suites.national_report import figure
from suites.national_requests import MIX
from suites.recovery import ARCHIVE_SECONDS
from suites.results import ratio
from suites.size import PHASES
from suites.spine_names import MISSPELLINGS

from . import cpu_chart, estimates, readme
from .markdown import Cell, Target, bold, escaped, number, table
from .run import FINISHED, SUITES, Line, Refusal, Run

OPERATIONS = {"load": "Load", "get": "Linearizable get", "get-serializable": "Serializable get", "native-get": "Pipelined get",
              "put": "Put", "native-put": "Pipelined put", "mixed": "Mixed", "range": "Range", "transaction": "Transaction",
              "watch": "Watch", "lease": "Lease"}
PUT_METHOD = "decisions/0033-benchmark-method.md#puts"
NATIONAL_ROWS = {
    "CPU per request, µs": "cpu_us", "p50, ms": "p50_ms", "p99, ms": "p99_ms", "Idle members, cores": "idle_cores",
    "Saturated rate, requests a second": "saturated.rate", "CPU per saturated request, µs": "saturated.cpu_us",
    "Highest rate that holds, requests a second": "highest.rate", "CPU per request at that rate, µs": "highest.cpu_us",
    "Slowest request when a zone is lost and returns, ms": "zone_loss.slowest_ms",
    "Retries meanwhile": "zone_loss.retries", "Restore, until three members serve, s": "restore.seconds",
    "Disk per patient and replica, bytes": "state_bytes", "Responses checked": "checked_responses"}


@dataclass
class Ratio:
    """One or more pairs of a figure and its baseline. The target is met if it is met by all."""

    title: str
    unit: str
    pairs: list[tuple[float, float]]
    target: Target | None = None
    may_lack_figures: bool = False

    def row(self) -> list[Cell]:
        figures = [f"{' and '.join(map(number, side))} {self.unit}".strip() for side in zip(*self.pairs)]
        if self.may_lack_figures and any(None in pair for pair in self.pairs):
            return [self.title, *figures, "-", str(self.target or ""), bold("not measured")]
        ratios, target = [ratio(*pair) for pair in self.pairs], self.target
        if target is None:
            return [self.title, *figures, " and ".join(map(number, ratios)), "", ""]
        return [self.title, *figures, " and ".join(map(target.marked, ratios)), str(target),
                "met" if all(map(target.is_met, ratios)) else bold("missed")]


def ratio_table(ratios: list[Ratio]) -> str:
    columns = 6 if any(each.target for each in ratios) else 4
    return table(["Measure", "Figure", "Baseline", "Ratio", "Target", "Result"][:columns], [each.row()[:columns] for each in ratios])


def clients_of(count: int) -> str:
    return "one client" if count == 1 else f"{count:,} clients"


class Figures:
    def __init__(self, run: Run) -> None:
        self.run = run
        self.small, self.large = run.of("national", " patients")
        self.bases = run.of("fhir", " resources")
        self.restore = run.of("recovery", " MB")[-1]
        rounds = defaultdict(list)
        for line in run.of("head-to-head"):
            if line["case"] in OPERATIONS:
                rounds[line["case"], line["clients"], line["server"]].append(line | {"histogram": Histogram.decoded(line["histogram"])})
        self.cases: dict[tuple[str, int, str], Line] = {case: head_to_head.merged(lines) for case, lines in rounds.items()}
        # By case and peer, the measures in which the peer is better. `versus` fills it.
        self.losses: dict[tuple[str, str], list[str]] = {}

    def texts(self) -> dict[str, str]:
        """By the name in a template."""
        self.losses = defaultdict(list)
        texts = {
            "status": self.status(), "machine": self.machine(), "targets": ratio_table(self.targets()),
            "growth": ratio_table(self.growth()), "national": self.national(), "kinds": self.kinds(),
            "kind-rounds": str(len(self.large["kinds"]["PDS read"]["cpu_us_rounds"])), "throughput": self.throughput(),
            "misspellings": self.misspellings(), "key-value": self.key_value(),
            "load-method": self.load_method(), "put-method": self.put_method(self.run.of("head-to-head")),
            "secured-put-method": self.put_method(self.run.of("security")),
            "security": self.security(), "auditing": self.auditing(), "fhir": self.fhir(), "recovery": self.recovery(),
            "backups": self.backups(), "suites": self.suites(), "headlines": readme.headlines(self.run), "draft": self.draft(),
            "recovery-times": estimates.recovery_times(self.run.one("backups", "points"), self.restore,
                                                       [line for kind in size_report.RESTORES for line in self.run.of("size", kind)]),
            "patients": number(self.large["patients"]), "size": self.size(), "sizing": self.sizing_table()}
        losses = [[case, peer, "; ".join(measures)] for (case, peer), measures in self.losses.items()]
        return texts | {"peers": table(["Case", "Peer", "Its figure against spined's"], losses, 3) if losses else "None in this run."}

    def versus(self, case: str, measure: str, ours: float, theirs: float | None, peer: str = "etcd", is_rate: bool = False) -> str:
        """A cell with both figures. If the peer's is better, the cell is bold and the case is listed."""
        is_lost = theirs is not None and number(ours) != number(theirs) and (theirs > ours if is_rate else theirs < ours)
        if is_lost:
            self.losses[case, peer].append(f"{measure}: {number(theirs)} against {number(ours)}")
        return bold(f"{number(ours)} / {number(theirs)}", is_lost)

    def pair(self, operation: str, clients: int, name: str, scale: float = 1) -> tuple[float, float]:
        cases = [(operation, clients, "spined"), (head_to_head.COUNTERPARTS.get(operation, operation), clients, "etcd")]
        if missing := [case for case in cases if case not in self.cases]:
            raise Refusal("the results of head-to-head lack {} with {} clients on {}".format(*missing[0]))
        return self.cases[cases[0]][name] * scale, self.cases[cases[1]][name] * scale

    def secured_cpu(self, ours: str, baseline: str) -> tuple[float, float]:
        return self.run.one("security", ours)["cpu_us"], self.run.one("security", baseline)["cpu_us"]

    def draft(self) -> str:
        reasons = self.run.draft_reasons()
        return f"**Draft, not to be quoted:** {escaped('; '.join(reasons))}." if reasons else ""

    def status(self) -> str:
        notes = [self.draft()]
        if suites := self.run.provisional_suites():
            notes.append(f"**Provisional:** other work used up to {max(map(self.run.other_cores, suites)):.2f} cores during "
                         f"{', '.join(f'`{suite}`' for suite in suites)}.")
        return " ".join(notes).strip()

    def machine(self) -> str:
        def origin(line: Line) -> str:
            about = line["machine"]
            return escaped(f"commit {line['commit']} on {line['time'][:10]}, on {about['cores']} cores "
                           f"({about['processor']}), {about['memory_gib']} GiB and {about['file_system']}")

        last = [line for line in self.run.lines if line["suite"] != "size"][-1]
        separate = f".\nThe figures of `bench size` are from {origin(self.run.one('size', FINISHED))}"
        return f"{origin(last)}, with {escaped(last['etcd'])}" + separate * self.run.has_separate_size

    def suites(self) -> str:
        finished = {suite: self.run.one(suite, FINISHED) for suite in SUITES}
        return table(["Command", "Minutes", "Other work, cores"],
                     [[f"`{line['command']}`", line["seconds"] / 60, self.run.other_cores(suite)] for suite, line in finished.items()])

    def targets(self) -> list[Ratio]:
        small, large, base = self.small, self.large, self.bases[-1]
        overload = "" if small["holds"] and large["holds"] else " (**unreliable:** the machine was overloaded)"
        return [
            *(Ratio(f"CPU of a national request, everything on ÷ PostgreSQL's storage work, both at {large['rate']:,g} a second{overload}",
                    "µs", [(large["cpu_us"], peer["cpu_us"])], Target(1.5)) for peer in self.run.of("national", "postgresql")),
            *(Ratio(f"Highest national rate that holds ÷ that of {escaped(before['version'])}", "a second",
                    [(large["highest"]["rate"] or 0, before["rate"])], Target(2.5, is_minimum=True)) for before in self.run.of("national", "before")),
            Ratio(f"CPU of a [national request](#the-national-workload) with {large['patients']:,} patients ÷ with {small['patients']:,}{overload}",
                  "µs", [(large["cpu_us"], small["cpu_us"])], Target(1.2)),
            Ratio("CPU of a [put](#puts-and-gets) ÷ etcd's, 256 clients, random keys", "µs",
                  [self.pair("put", 256, "server_cpu_us")], Target(0.35)),
            Ratio("The same with [authentication](#security) on both, and spined's auditing and encryption", "µs",
                  [self.secured_cpu("put, on", "put, etcd")], Target(0.45)),
            Ratio("CPU of a linearizable get ÷ etcd's, 256 clients", "µs", [self.pair("get", 256, "server_cpu_us")], Target(0.2)),
            Ratio("Put p50 ÷ etcd's, one client", "ms", [self.pair("put", 1, "p50_us", 1e-3)], Target(0.8)),
            Ratio(f"CPU of a [FHIR](#fhir) read ÷ a get, with {CLIENTS} and {MANY_CLIENTS} clients", "µs",
                  [(base[f"read{suffix}_cpu_us"], base[f"get{suffix}_cpu_us"]) for suffix in ("", "_many")], Target(2)),
            Ratio("CPU of a Synthea Patient's create ÷ a put", "µs",
                  [(base["patient_create_cpu_us"], base["patient_put_cpu_us"])], Target(5)),
            Ratio("Import rate ÷ PostgreSQL's", "a second", [(base["import_rate"], base["postgresql_rate"])], Target(1, is_minimum=True))]

    def growth(self) -> list[Ratio]:
        """Wake-ups dilute the growth at a low rate. Results without the saturated mix have higher rates at both sizes instead."""
        title = f"with {self.large['patients']:,} patients ÷ with {self.small['patients']:,}"
        if not (ours := self.large.get("saturated")):
            rate, after, before = estimates.steepest_growth(self.small, self.large)
            return [Ratio(f"CPU of a request {title}, at {rate:,.0f} a second, where this ratio is largest", "µs", [(after, before)], Target(1.2))]
        return [Ratio(f"CPU of a saturated request {title}", "µs", [(ours["cpu_us"], self.small["saturated"]["cpu_us"])], Target(1.2)),
                *(Ratio(f"{measure} ÷ that of {escaped(earlier['version'])}", unit, [(ours[name], earlier["saturated"][name])])
                  for earlier in self.run.of("national", "before")
                  for measure, unit, name in (("Saturated rate", "a second", "rate"), ("CPU of a saturated request", "µs", "cpu_us")))]

    def load_method(self) -> str:
        is_batched = self.run.one("head-to-head", "load")["clients"] != head_to_head.LOAD_CLIENTS
        return f"in transactions of {load.BATCH}, and counts those" if is_batched else "by a put of its own"

    def put_method(self, lines: list[Line]) -> str:
        if marks := [line["is_in_cycle"] for line in lines if "is_in_cycle" in line]:
            return f"{'cover' if all(marks) else 'do not cover'} a whole [compaction cycle]({PUT_METHOD}) of spined"
        return f"continued until their mean CPU, with compactions, had settled: the [earlier method]({PUT_METHOD})"

    def national(self) -> str:
        sizes = (self.small, self.large)
        for peer in self.run.of("national", "postgresql"):
            for measure, name in (("CPU, µs", "cpu_us"), ("p50, ms", "p50_ms"), ("p99, ms", "p99_ms")):
                self.versus("The national mix, of which the peer does the storage work", measure, self.large[name], peer[name], "PostgreSQL")
        notes = [f"- With {own['patients']:,} patients, the rate's limit was {escaped(own['highest']['limit'])}."
                 for own in sizes if "highest" in own]
        if saturated := self.large.get("saturated"):
            notes.append(f"- Saturated, the generator took {saturated['generator_cores']:.2f} cores and retried {saturated['retries']:,} requests. "
                         "The highest rate and the faults are measured only with the larger population.")
        else:
            notes.append("- The saturated rate and its CPU were **not measured** in this run.")
        notes += [f"- **The fixed rate did not hold** with {own['patients']:,} patients. {readme.OVERLOADED}" for own in sizes if not own["holds"]]
        return "\n".join([table([f"At {self.large['rate']:,g} requests a second", *(f"{own['patients']:,} patients" for own in sizes)],
                                [[title, *(figure(own, path) for own in sizes)] for title, path in NATIONAL_ROWS.items()
                                 if saturated or not path.startswith("saturated")]), "", *notes])

    def kinds(self) -> str:
        return table(["Request", "% of the mix", "CPU, µs", "p50, ms", "p99, ms"],
                     [[kind, MIX[kind], own["cpu_us"], own["p50_ms"], own["p99_ms"]] for kind, own in self.large["kinds"].items()])

    def misspellings(self) -> str:
        fuzzy, target = self.large["fuzzy"], Target(95, is_minimum=True)
        rows: list[list[Cell]] = [[kind.capitalize(), MISSPELLINGS[kind][0], percent]
                                  for kind, percent in fuzzy["first_percent_by_kind"].items()]
        rows.append([f"All {fuzzy['searches']:,} searches (target: {target})", 100, target.marked(fuzzy["first_percent"])])
        return table(["Misspelling", "% of the searches", "Right patient first, %"], rows)

    def size(self) -> str:
        omitted = self.run.one("size", FINISHED).get("omitted", {})
        done = {phase: self.run.one("size", phase) for phase in PHASES if phase not in omitted}
        patients = done["mix"]["patients"]
        if "first-load" in done:
            self.versus(f"First load of {patients:,} patients", "patients a second", done["first-load"]["rate"],
                        figure(done, "postgresql.rate"), "PostgreSQL", is_rate=True)
        for kind in size_report.RESTORES:
            self.versus(f"{kind.capitalize()} restore of {patients:,} patients", "seconds", done[kind]["seconds"],
                        figure(done, "pipeline.pipeline_restore"), "The pipeline")
        ratios = [Ratio(title, unit, [(ours, baseline)], Target(limit, is_minimum=sign == ">="), may_lack_figures=bool(omitted))
                  for title, unit, ours, baseline, sign, limit in size_report.comparisons(done, patients)]
        gaps = ", ".join(f"`{escaped(phase)}` ({escaped(reason)})" for phase, reason in omitted.items())
        return "\n\n".join([ratio_table(ratios), *[f"**These phases are left out:** {gaps}."] * bool(gaps), *size_report.caveats(done, patients),
                            table([f"With {patients:,} patients", "Figure"], size_report.rows(done))])

    def sizing_table(self) -> str:
        nation = estimates.size_nation(self.run)
        return table(["Each member", "Estimate"], [
            ["Cores", nation.cores], ["Busiest thread, % of a core", self.run.one("size", "mix")["busiest_thread_percent"]],
            ["Cache, GB", nation.cache_gb], ["Disk, GB", nation.disk_gb], ["Table reads a second", nation.table_reads_per_second],
            ["Offline restore", estimates.duration(nation.offline_seconds)], ["Online restore", estimates.duration(nation.online_seconds)]])

    def key_value(self) -> str:
        rows: list[list[Cell]] = []
        notes = [f"- **Failed**, and left out: {escaped(line['failure'])}" for line in self.run.of("head-to-head", "failed")]
        for (operation, clients, server), own in self.cases.items():
            if server != "spined":
                continue
            other = self.cases.get((head_to_head.COUNTERPARTS.get(operation, operation), clients, "etcd"), {})
            case = f"{OPERATIONS[operation]}, {clients_of(clients)}"
            rows.append([OPERATIONS[operation], clients, *(
                self.versus(case, measure, own[name] * scale, other[name] * scale if other else None, is_rate=name == "rate")
                for measure, name, scale in (("requests a second", "rate", 1), ("p50, ms", "p50_us", 1e-3), ("p99, ms", "p99_us", 1e-3),
                                             ("CPU, µs", "server_cpu_us", 1), ("anonymous memory, MiB", "anonymous_mib", 1)))])
        files = " / ".join(map(number, self.pair("put", 256, "file_mib")))
        notes.insert(0, f"- Memory is a member's anonymous memory after the case. After the puts it also has {files} MiB of file pages.")
        return "\n".join([table(["Operation", "Clients", "A second", "p50, ms", "p99, ms", "CPU, µs", "Memory, MiB"], rows), "", *notes])

    def throughput(self) -> str:
        return ratio_table([Ratio(f"{OPERATIONS[name]} throughput ÷ etcd's, 256 clients", "a second",
                                  [self.pair(name, 256, "rate")], Target(2.5, is_minimum=True)) for name in ("put", "get")])

    def security(self) -> str:
        tenants = self.run.one("security", "tenants")
        self.versus("Put with authentication, 256 clients", "CPU, µs", *self.secured_cpu("put, on", "put, etcd"))
        return ratio_table([
            Ratio("CPU of a put ÷ etcd's with authentication, 256 clients", "µs", [self.secured_cpu("put, on", "put, etcd")], Target(0.45)),
            Ratio("The same put ÷ the open cluster's", "µs", [self.secured_cpu("put, on", "put, off")], Target(1.25)),
            Ratio("CPU of a FHIR read with a JWT ÷ the open cluster's, 16 clients", "µs",
                  [self.secured_cpu("FHIR read, on", "FHIR read, off")], Target(1.25)),
            Ratio(f"A tenant's put p99 while another sends ten times its limit ({tenants['refused_share']:.0%} refused) ÷ alone", "ms",
                  [(tenants["beside_us"] / 1000, tenants["alone_us"] / 1000)], Target(2))])

    def auditing(self) -> str:
        return ratio_table([
            Ratio("CPU of an audited FHIR read ÷ an unaudited one", "µs",
                  [self.secured_cpu("FHIR read, reads audited", "FHIR read, on")], Target(1.15)),
            Ratio("The same with durable auditing", "µs", [self.secured_cpu("FHIR read, reads audited durably", "FHIR read, on")])])

    def fhir(self) -> str:
        bases, large = self.bases, self.bases[-1]
        imports = [self.versus(f"FHIR import, {base['resources']:,} resources", "resources a second", base["import_rate"],
                               base["postgresql_rate"], "PostgreSQL", is_rate=True) for base in bases]
        disks = [self.versus(f"FHIR import, {base['resources']:,} resources", "bytes per resource", base["state_bytes"],
                             base["postgresql_bytes"], "PostgreSQL") for base in bases]
        rows = {"Compact JSON, bytes per resource": "json_bytes", "Import into three members, resources a second": "cluster_import_rate",
                "Export, resources a second": "export_rate", "Peak memory of `spinectl` in an import, MiB": "import_client_mib",
                "Peak memory of the server in an import, MiB": "import_server_mib",
                "One patient's Observations by code, ms": "code_ms", "One patient's Observations by date, ms": "date_ms",
                **{f"`{query}`, ms": query for query in WIDE_SEARCHES}}
        sizes = table(["Resources", *(number(base["resources"]) for base in bases)], [
            ["Import into one member / PostgreSQL, resources a second", *imports],
            ["Disk with indexes / PostgreSQL's, bytes per resource", *disks],
            *([title, *(base[name] for base in bases)] for title, name in rows.items())])
        return sizes + "\n\n" + ratio_table([
            Ratio(f"The server's peak memory in an import of {large['resources']:,} resources ÷ of {bases[0]['resources']:,}", "MiB",
                  [(large["import_server_mib"], bases[0]["import_server_mib"])], Target(1.3)),
            Ratio(f"CPU of a read ÷ a get, {CLIENTS} clients", "µs", [(large["read_cpu_us"], large["get_cpu_us"])], Target(2)),
            Ratio(f"The same with {MANY_CLIENTS} clients", "µs", [(large["read_many_cpu_us"], large["get_many_cpu_us"])], Target(2)),
            Ratio(f"CPU of a Patient's create ÷ a put, {large['patient_bytes']:,.0f} bytes", "µs",
                  [(large["patient_create_cpu_us"], large["patient_put_cpu_us"])], Target(5)),
            Ratio(f"CPU of an Observation's create ÷ a put, {large['observation_bytes']:,.0f} bytes", "µs",
                  [(large["create_cpu_us"], large["put_cpu_us"])], Target(5))])

    def recovery(self) -> str:
        own, archive = self.restore, self.run.one("recovery", "archive")
        ratios = []
        for title, name, step, limit in (("Sealed backup", "backup", "backup", 2), ("Offline restore", "restore", "restore", 1.5),
                                         ("Online restore", "online_restore", "restore", None)):
            case = f"{title} of {own['megabytes']:,} MB"
            self.versus(case, "seconds", own[name], own[f"etcd_{step}"])
            ratios.append(Ratio(f"{case} ÷ etcd's", "s", [(own[name], own[f"etcd_{step}"])], Target(0.75)))
            if limit:
                self.versus(case, "seconds", own[name], own[f"pipeline_{step}"], "The pipeline")
                ratios.append(Ratio("The same ÷ the pipeline's", "s", [(own[name], own[f"pipeline_{step}"])], Target(limit)))
        return ratio_table([
            *ratios,
            Ratio("Put p99 of 16 clients on three members, with the archive ÷ without", "ms",
                  [(archive["p99_on_ms"], archive["p99_off_ms"])], Target(1.2)),
            Ratio("Longest span of writes that are not yet archived ÷ the archive's interval", "s",
                  [(archive["lost_seconds"], ARCHIVE_SECONDS)], Target(2))]) + (
            f"\n\n`spinectl` peaks at {number(own['backup_mib'])} MiB in the backup, and {number(own['restore_mib'])} MiB in the offline restore.")

    def backups(self) -> str:
        points, fhir = self.run.one("backups", "points"), self.run.one("backups", "FHIR")
        return (f"A full point of {number(points['values, MB'])} MB takes {number(points['point, s'])} s, and {number(points['point, CPU s'])} s "
                f"of CPU over all members. The busiest member uploads {points['busiest share']:.0%} of it.\n\n") + ratio_table([
            Ratio("A differential point after 1% changed ÷ a full one", "MB", [(points["differential, MB"], points["point, MB"])], Target(0.03)),
            Ratio("Put p99 during a point ÷ without", "ms", [(points["p99 during a point, ms"], points["p99, ms"])], Target(1.3)),
            *(Ratio(f"{kind.capitalize()} restore of {number(fhir['FHIR JSON, MB'])} MB of FHIR ÷ its import", "s",
                    [(fhir[f"{kind} FHIR restore, s"], fhir["import, s"])], Target(0.33)) for kind in ("offline", "online"))])

    def latency_chart(self) -> str:
        return latency_chart.svg([latency_chart.Panel(**self.large["chart"])])

    def cpu_chart(self) -> str:
        requests = {OPERATIONS[name]: self.pair(name, 256, "server_cpu_us") for name in ("get", "put")}
        requests["Put with authentication"] = self.secured_cpu("put, on", "put, etcd")
        return cpu_chart.svg({"CPU of three members per request, 256 clients (less is better)": requests})
