"""The tables, sentences and charts that the templates name, from one run."""

from collections import defaultdict

from suites import head_to_head, latency_chart, load, national_report, size_report
from suites.fhir import CLIENTS, IMPORT_RATIO_MIN, MANY_CLIENTS, WIDE_SEARCHES
from suites.histogram import Histogram
from suites.national_report import figure
from suites.national_requests import MIX
from suites.recovery import ARCHIVE_SECONDS
from suites.size import PHASES

from . import cpu_chart, estimates, summary, versions
from .ledger import Ledger, Ratio
from .markdown import Cell, Target, escaped, number, table
from .run import FINISHED, SUITES, Line, Refusal, Run

OPERATIONS = {"load": "Load", "get": "Linearizable get", "get-serializable": "Serializable get", "native-get": "Pipelined get",
              "put": "Put", "native-put": "Pipelined put", "mixed": "Mixed", "range": "Range", "transaction": "Transaction",
              "watch": "Watch", "lease": "Lease"}
PUT_METHOD = "decisions/0033-benchmark-method.md#puts"
NATIONAL_ROWS = {
    "CPU per request at the fixed rate, µs": "cpu_us", "p50, ms": "p50_ms", "p99, ms": "p99_ms", "Idle members, cores": "idle_cores",
    "Saturated rate, requests a second": "saturated.rate", "CPU per saturated request, µs": "saturated.cpu_us",
    "Highest rate with a p99 of at most 250 ms, requests a second": "highest.rate",
    "Slowest request when a zone is lost and returns, ms": "zone_loss.slowest_ms",
    "Restore, until three members serve, s": "restore.seconds", "Disk per patient and replica, bytes": "state_bytes"}
# Those of `size_report.ROWS` that the page shows.
SIZE_FIGURES = {"load.seconds", "prescriptions.state_bytes", "reads.rate", "mix.cpu_us", "mix.table_reads", "mix.peak_mib", "member.seconds",
                "backup.seconds", "offline.seconds", "offline.spinectl_peak_mib", "offline.verification_seconds", "online.seconds",
                "first-load.seconds"}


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
        self.ledger = Ledger()

    def texts(self) -> dict[str, str]:
        """By the name in a template."""
        self.ledger = Ledger()
        last = self.run.one("national", FINISHED)
        texts = {
            "release": self.release(), "status": self.status(), "draft": self.draft(), "machine": self.machine(), "etcd": escaped(last["etcd"]),
            "summary": summary.text(self.run), "headlines": summary.readme(self.run),
            "national": self.national(), "national-targets": self.national_targets(), "kinds": self.kinds(), "misspellings": self.misspellings(),
            "size": self.size(), "sizing": self.sizing_table(), "key-value": self.key_value(), "key-value-targets": self.key_value_targets(),
            "load-method": self.load_method(), "put-method": self.put_method(self.run.of("head-to-head")),
            "secured-put-method": self.put_method(self.run.of("security")),
            "security": self.security(), "fhir": self.fhir(), "recovery": self.recovery(), "backups": self.backups(), "suites": self.suites(),
            "recovery-times": estimates.recovery_times(self.run.one("backups", "points"), self.restore,
                                                       [line for kind in size_report.RESTORES for line in self.run.of("size", kind)])}
        return texts | self.ledger.texts()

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

    def release(self) -> str:
        lines = [self.run.one(suite, FINISHED) for suite in ("national", "size")]
        name, size_name = (versions.name(line["version"], line["commit"]) for line in lines)
        origin, size_origin = (escaped(f"commit {line['commit']}, {line['time'][:10]}") for line in lines)
        if name != size_name:
            return f"These figures describe **{name}** ({origin}), but those of `bench size` describe **{size_name}** ({size_origin})."
        separate = f"; for `bench size`, {size_origin}" if self.run.has_separate_size else ""
        return f"These figures describe **{name}** ({origin}{separate})."

    def machine(self) -> str:
        ours, size = (escaped("{cores} cores ({processor}) and {memory_gib} GiB, on {file_system}".format_map(self.run.one(suite, FINISHED)["machine"]))
                      for suite in ("national", "size"))
        return ours if size == ours else f"{ours}; for `bench size`, {size}"

    def suites(self) -> str:
        finished = {suite: self.run.one(suite, FINISHED) for suite in SUITES}
        return table(["Command", "Minutes", "Other work, cores"],
                     [[f"`{line['command']}`", line["seconds"] / 60, self.run.other_cores(suite)] for suite, line in finished.items()])

    def national_targets(self) -> str:
        small, large = self.small, self.large
        peers = {line["case"]: line for line in self.run.of("national")}
        overload = "" if small["holds"] and large["holds"] else " (**unreliable:** the machine was overloaded)"
        earlier = {versions.name_of_printed(line["version"]): line for line in self.run.of("national", "before")}
        return self.ledger.ratios([
            Ratio(f"CPU of a national request ÷ PostgreSQL's storage work{overload}", "µs",
                  (large["cpu_us"], figure(peers, "postgresql.cpu_us")), Target(national_report.POSTGRESQL_RATIO_MAX)),
            Ratio("CPU of a saturated PDS read ÷ nginx's", "µs", (figure(peers, "nginx.spined_cpu_us"), figure(peers, "nginx.cpu_us")),
                  Target(national_report.NGINX_RATIO_MAX)),
            *(Ratio(f"CPU of a {kind} ÷ that of {name}", "µs", (figure(large, ours), line[phase]["cpu_us"]), Target(national_report.BEFORE_RATIO_MAX))
              for name, line in earlier.items() if "steady" in line
              for kind, ours, phase in (("request", "cpu_us", "steady"), ("saturated request", "saturated.cpu_us", "saturated"))),
            *(Ratio(f"Highest national rate ÷ that of {name}", "a second", (large["highest"]["rate"] or 0, line["rate"]))
              for name, line in earlier.items()),
            *(Ratio(f"Saturated rate ÷ that of {name}", "a second", (figure(large, "saturated.rate"), line["saturated"]["rate"]))
              for name, line in earlier.items() if "saturated" in line),
            Ratio(f"CPU of a request with {large['patients']:,} patients ÷ with {small['patients']:,}{overload}", "µs",
                  (large["cpu_us"], small["cpu_us"]), Target(national_report.GROWTH_MAX)),
            Ratio(f"CPU of a saturated request with {large['patients']:,} patients ÷ with {small['patients']:,}", "µs",
                  (figure(large, "saturated.cpu_us"), figure(small, "saturated.cpu_us")), Target(national_report.GROWTH_MAX))])

    def load_method(self) -> str:
        is_batched = self.run.one("head-to-head", "load")["clients"] != head_to_head.LOAD_CLIENTS
        return f"in transactions of {load.BATCH}, and counts those" if is_batched else "by a put of its own"

    def put_method(self, lines: list[Line]) -> str:
        marks = {line["is_in_cycle"] for line in lines if "is_in_cycle" in line}
        return f"{'cover' if marks == {True} else 'do not cover'} a whole [compaction cycle]({PUT_METHOD}) of spined"

    def national(self) -> str:
        large, highest = self.large, self.large["highest"]
        for peer in self.run.of("national", "postgresql"):
            for measure, name in (("CPU, µs", "cpu_us"), ("p50, ms", "p50_ms"), ("p99, ms", "p99_ms")):
                self.ledger.versus("The national mix, of which the peer does the storage work", measure, large[name], peer[name], "PostgreSQL")
        notes = [f"The limit of the highest rate was {escaped(highest['limit'])}." if highest["rate"] else "**No rate held.**"]
        notes += [f"**The fixed rate did not hold** with {own['patients']:,} patients. {summary.OVERLOADED}"
                  for own in (self.small, large) if not own["holds"]]
        return self.ledger.measured([f"With {large['patients']:,} patients, and a fixed rate of {large['rate']:,g} a second", "Figure"],
                                    [[title, figure(large, path)] for title, path in NATIONAL_ROWS.items()]) + "\n\n" + " ".join(notes)

    def kinds(self) -> str:
        return self.ledger.measured(["Request", "% of the mix", "CPU, µs", "p50, ms", "p99, ms"],
                                    [[kind, MIX[kind], own["cpu_us"], own["p50_ms"], own["p99_ms"]] for kind, own in self.large["kinds"].items()])

    def misspellings(self) -> str:
        fuzzy, target = self.large["fuzzy"], Target(95, is_minimum=True)
        self.ledger.verdicts.append(target.is_met(fuzzy["first_percent"]))
        kind, percent = min(fuzzy["first_percent_by_kind"].items(), key=lambda pair: pair[1])
        return (f"Of {fuzzy['searches']:,} fuzzy searches with [invented misspellings](decisions/0033-benchmark-method.md#demographics) and the right birth date, "
                f"{target.marked(fuzzy['first_percent'])}% put the right patient first (target: {target}).\n"
                f"The hardest kind, \"{escaped(kind)}\", reached {number(percent)}%.")

    def size(self) -> str:
        omitted = self.run.one("size", FINISHED).get("omitted", {})
        done = {phase: self.run.one("size", phase) for phase in PHASES if phase not in omitted}
        patients = done["mix"]["patients"]
        if omitted:
            phases = ", ".join(f"`{escaped(phase)}` ({escaped(reason)})" for phase, reason in omitted.items())
            self.ledger.gaps.append(f"These phases of `bench size`: {phases}")
        if {"first-load", "postgresql"} <= done.keys():
            self.ledger.versus(f"First load of {patients:,} patients", "patients a second", done["first-load"]["rate"],
                               done["postgresql"]["rate"], "PostgreSQL", is_rate=True)
        for kind in size_report.RESTORES if "pipeline" in done else ():
            self.ledger.versus(f"{kind.capitalize()} restore of {patients:,} patients", "seconds", done[kind]["seconds"],
                               done["pipeline"]["pipeline_restore"], "The pipeline")
        rows = [[title, figure(done, path)] for title, path in size_report.ROWS.items() if path in SIZE_FIGURES and path.partition(".")[0] in done]
        return "\n\n".join([
            self.ledger.measured([f"With {patients:,} patients", "Figure"], rows), *size_report.caveats(done, patients),
            self.ledger.ratios(Ratio(title, unit, (ours, baseline), Target(limit, is_minimum=sign == ">="))
                               for title, unit, ours, baseline, sign, limit in size_report.comparisons(done, patients))])

    def sizing_table(self) -> str:
        nation = estimates.size_nation(self.run)
        return table(["Each of three members", "Estimate"], [
            ["Cores", nation.cores], ["Busiest thread, % of a core", self.run.one("size", "mix")["busiest_thread_percent"]],
            ["Memory, GB", nation.memory_gb], ["Disk, GB", nation.disk_gb], ["Disk reads a second", nation.table_reads_per_second],
            ["Offline restore", estimates.duration(nation.offline_seconds)], ["Online restore", estimates.duration(nation.online_seconds)]])

    def key_value(self) -> str:
        rows: list[list[Cell]] = []
        notes = [f"**Failed**, and left out: {escaped(line['failure'])}" for line in self.run.of("head-to-head", "failed")]
        for (operation, clients, server), own in self.cases.items():
            if server != "spined":
                continue
            other = self.cases.get((head_to_head.COUNTERPARTS.get(operation, operation), clients, "etcd"), {})
            case = f"{OPERATIONS[operation]}, {clients_of(clients)}"
            rows.append([OPERATIONS[operation], clients, *(
                self.ledger.versus(case, measure, own[name] * scale, other[name] * scale if other else None, is_rate=name == "rate")
                for measure, name, scale in (("requests a second", "rate", 1), ("p50, ms", "p50_us", 1e-3), ("p99, ms", "p99_us", 1e-3),
                                             ("CPU, µs", "server_cpu_us", 1), ("anonymous memory, MiB", "anonymous_mib", 1)))])
        files = " / ".join(map(number, self.pair("put", 256, "file_mib")))
        notes.insert(0, f"Memory is a member's anonymous memory after the case. After the puts it also has {files} MiB of file pages.")
        return "\n\n".join([table(["Operation", "Clients", "A second", "p50, ms", "p99, ms", "CPU, µs", "Memory, MiB"], rows), *notes])

    def key_value_targets(self) -> str:
        return self.ledger.ratios([
            Ratio("CPU of a put ÷ etcd's, 256 clients", "µs", self.pair("put", 256, "server_cpu_us"), Target(0.35)),
            Ratio("CPU of a linearizable get ÷ etcd's, 256 clients", "µs", self.pair("get", 256, "server_cpu_us"), Target(0.2)),
            Ratio("Put p50 ÷ etcd's, one client", "ms", self.pair("put", 1, "p50_us", 1e-3), Target(0.8)),
            *(Ratio(f"{OPERATIONS[name]} throughput ÷ etcd's, 256 clients", "a second", self.pair(name, 256, "rate"), Target(2.5, is_minimum=True))
              for name in ("put", "get"))])

    def security(self) -> str:
        tenants = self.run.one("security", "tenants")
        self.ledger.versus("Put with authentication, 256 clients", "CPU, µs", *self.secured_cpu("put, on", "put, etcd"))
        return self.ledger.ratios([
            Ratio("CPU of a secured put ÷ etcd's, 256 clients", "µs", self.secured_cpu("put, on", "put, etcd"), Target(0.45)),
            Ratio("CPU of a secured put ÷ the open cluster's", "µs", self.secured_cpu("put, on", "put, off"), Target(1.25)),
            Ratio("CPU of a FHIR read with a JWT ÷ the open cluster's, 16 clients", "µs",
                  self.secured_cpu("FHIR read, on", "FHIR read, off"), Target(1.25)),
            Ratio(f"A tenant's put p99 while another sends ten times its limit ({tenants['refused_share']:.0%} refused) ÷ alone", "ms",
                  (tenants["beside_us"] / 1000, tenants["alone_us"] / 1000), Target(2)),
            Ratio("CPU of an audited FHIR read ÷ an unaudited one", "µs", self.secured_cpu("FHIR read, reads audited", "FHIR read, on"), Target(1.15)),
            Ratio("CPU of a durably audited FHIR read ÷ an unaudited one", "µs", self.secured_cpu("FHIR read, reads audited durably", "FHIR read, on"))])

    def fhir(self) -> str:
        bases, large = self.bases, self.bases[-1]
        imports, disks = ([self.ledger.versus(f"FHIR import, {base['resources']:,} resources", measure, base[ours], base[theirs], "PostgreSQL", is_rate)
                           for base in bases] for measure, ours, theirs, is_rate in (
            ("resources a second", "import_rate", "postgresql_rate", True), ("bytes per resource", "state_bytes", "postgresql_bytes", False)))
        rows = {"Compact JSON, bytes per resource": "json_bytes", "Import into three members, resources a second": "cluster_import_rate",
                "Export, resources a second": "export_rate",
                "One patient's Observations by code, ms": "code_ms", "One patient's Observations by date, ms": "date_ms",
                **{f"`{query}`, ms": query for query in WIDE_SEARCHES}}
        sizes = self.ledger.measured(["Resources", *(number(base["resources"]) for base in bases)], [
            ["Import into one member / PostgreSQL, resources a second", *imports],
            ["Disk with indexes / PostgreSQL's, bytes per resource", *disks],
            *([title, *(base[name] for base in bases)] for title, name in rows.items())])
        return sizes + "\n\n" + self.ledger.ratios([
            Ratio("Import rate ÷ PostgreSQL's", "a second", (large["import_rate"], large["postgresql_rate"]), Target(IMPORT_RATIO_MIN, is_minimum=True)),
            Ratio(f"The server's peak memory in an import of {large['resources']:,} resources ÷ of {bases[0]['resources']:,}", "MiB",
                  (large["import_server_mib"], bases[0]["import_server_mib"]), Target(1.3)),
            *(Ratio(f"CPU of a read ÷ a get, {clients} clients", "µs", (large[f"read{suffix}_cpu_us"], large[f"get{suffix}_cpu_us"]), Target(2))
              for clients, suffix in ((CLIENTS, ""), (MANY_CLIENTS, "_many"))),
            Ratio(f"CPU of a Patient's create ÷ a put, {large['patient_bytes']:,.0f} bytes", "µs",
                  (large["patient_create_cpu_us"], large["patient_put_cpu_us"]), Target(5)),
            Ratio(f"CPU of an Observation's create ÷ a put, {large['observation_bytes']:,.0f} bytes", "µs",
                  (large["create_cpu_us"], large["put_cpu_us"]), Target(5))])

    def recovery(self) -> str:
        own, archive = self.restore, self.run.one("recovery", "archive")
        ratios = []
        for title, name, step, limit in (("Sealed backup", "backup", "backup", 2), ("Offline restore", "restore", "restore", 1.5),
                                         ("Online restore", "online_restore", "restore", None)):
            case = f"{title} of {own['megabytes']:,} MB"
            self.ledger.versus(case, "seconds", own[name], own[f"etcd_{step}"])
            ratios.append(Ratio(f"{case} ÷ etcd's", "s", (own[name], own[f"etcd_{step}"]), Target(0.75)))
            if limit:
                self.ledger.versus(case, "seconds", own[name], own[f"pipeline_{step}"], "The pipeline")
                ratios.append(Ratio(f"{case} ÷ the pipeline's", "s", (own[name], own[f"pipeline_{step}"]), Target(limit)))
        return self.ledger.ratios([
            *ratios,
            Ratio("Put p99 of 16 clients on three members, with the archive ÷ without", "ms",
                  (archive["p99_on_ms"], archive["p99_off_ms"]), Target(1.2)),
            Ratio("Longest span of writes that are not yet archived ÷ the archive's interval", "s",
                  (archive["lost_seconds"], ARCHIVE_SECONDS), Target(2))])

    def backups(self) -> str:
        points, fhir = self.run.one("backups", "points"), self.run.one("backups", "FHIR")
        return (f"A full point of {number(points['values, MB'])} MB takes {number(points['point, s'])} s, and {number(points['point, CPU s'])} s "
                f"of CPU over all members. The busiest member uploads {points['busiest share']:.0%} of it.\n\n") + self.ledger.ratios([
            Ratio("A differential point after 1% changed ÷ a full one", "MB", (points["differential, MB"], points["point, MB"]), Target(0.03)),
            Ratio("Put p99 during a point ÷ without", "ms", (points["p99 during a point, ms"], points["p99, ms"]), Target(1.3)),
            *(Ratio(f"{kind.capitalize()} restore of {number(fhir['FHIR JSON, MB'])} MB of FHIR ÷ its import", "s",
                    (fhir[f"{kind} FHIR restore, s"], fhir["import, s"]), Target(0.33)) for kind in ("offline", "online"))])

    def latency_chart(self) -> str:
        return latency_chart.svg([latency_chart.Panel(**self.large["chart"])])

    def cpu_chart(self) -> str:
        requests = {OPERATIONS[name]: self.pair(name, 256, "server_cpu_us") for name in ("get", "put")}
        requests["Put with authentication"] = self.secured_cpu("put, on", "put, etcd")
        return cpu_chart.svg({"CPU of three members per request, 256 clients (less is better)": requests})
