import AccessModel
import ArgumentParser
import AuditTrail
import FHIRValidation
import Foundation
import Primitives
import RecordModel
import SpineClient
import SwiftProtobuf
import WireProtocol

extension AuditCommand {
    struct Search: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "List the entries that match all options.",
            examples: [
                "spinectl audit search --patient ada --kind read",
                "spinectl audit search --actor dispensing --since 2026-03-01T09:00:00Z",
            ])
        @OptionGroup var source: AuditSource

        @Option(help: "A user, or jwt: and a token's subject.") var actor: String?
        @Option(help: "request, result, login, denied, read or write. Repeatable.") var kind:
            [AuditEntry.Kind] = []
        @Option(help: "A key that the request named, or that its range included.") var record:
            String?
        @Option(help: "An NHS number, or the ID of a FHIR Patient: any request about that patient.")
        var patient: String?
        @Option(
            help: ArgumentHelp(
                "From this time on, or from the start of this date in the local time zone.",
                valueName: "time"), transform: { try UTCTime(timeOrDate: $0, addingDays: 0) }
        ) var since: UTCTime?
        @Option(
            help: ArgumentHelp(
                "Before this time, or through the end of this date.", valueName: "time"),
            transform: { try UTCTime(timeOrDate: $0, addingDays: 1) })
        var until: UTCTime?
        @Option(help: "Print only this many of the newest entries.") var limit = 10_000
        @Flag(
            help:
                "With -o json: print an object with the entries and the unaudited keyspaces, instead of an array."
        )
        var withCoverage = false
        @Flag(help: "Print CSV for a spreadsheet.") var csv = false
        @Flag(help: "Read and verify the whole log, instead of using the index.") var wholeLog =
            false

        func validate() throws {
            guard limit > 0 else { throw ValidationError("--limit must be at least 1") }
            guard !csv || source.access.output.output == .table else {
                throw ValidationError("give --csv or --output json, not both")
            }
            guard !withCoverage || source.repository == nil else {
                throw ValidationError(
                    "--with-coverage needs the cluster: a repository's copy has no audit settings")
            }
            if let name = source.access.connection.namedKeyspace, KeyspaceID(name: name) == nil {
                throw ValidationError("no keyspace is named \(name)")
            }
        }

        private struct Report: Encodable {
            var entries: [Row]
            var unauditedReads, unauditedWrites: [String]
        }

        private struct Row: Encodable {
            var time: UTCTime
            var kind, actor, address, requestId, operation, keyspace, outcome, detail,
                member: String
            var keys, patients: [String]
            var count, block: UInt64

            init(_ entry: AuditEntry, in checkpoint: AuditCheckpoint) {
                (time, kind, actor, address) = (
                    entry.time, entry.kind.name, entry.actor, entry.address
                )
                (requestId, operation, keyspace) = (
                    entry.requestID, entry.operation, entry.keyspace.name
                )
                (outcome, detail, member) = (
                    entry.outcome, entry.detail, hexadecimal(checkpoint.member)
                )
                (keys, patients, count, block) = (
                    entry.keys.map(\.displayed), entry.patients, entry.count, checkpoint.sequence
                )
            }

            static let fieldNames: [String] = [
                "time", "kind", "actor", "address", "operation", "keyspace", "outcome", "patients",
                "keys", "detail", "count", "request_id",
            ]

            var fields: [String] {
                [
                    "\(time)", kind, actor, address, operation, keyspace, outcome,
                    patients.joined(separator: " "), keys.joined(separator: " "), detail,
                    "\(count)", requestId,
                ]
            }

            var cells: [String] {
                let listed = keys.prefix(3) + (keys.count > 3 ? ["and \(keys.count - 3) more"] : [])
                let what = (listed + [detail, count > 1 ? "(\(count) times)" : ""]).filter {
                    !$0.isEmpty
                }.joined(separator: " ")
                let about: String =
                    patients.prefix(3).joined(separator: ",")
                    + (patients.count > 3 ? ",+\(patients.count - 3)" : "")
                return ["\(time)", kind, actor, address, operation, keyspace, outcome, about, what]
                    .map {
                        $0.isEmpty ? "-" : escaped($0)
                    }
            }
        }

        func run() async throws {
            var filter = AuditFilter()
            (filter.actor, filter.kinds, filter.since, filter.until) = (
                actor, Set(kind), since, until
            )
            filter.keyspace = source.access.connection.namedKeyspace.flatMap(KeyspaceID.init(name:))
            filter.key = record.map { Bytes($0.utf8) }
            filter.patient = patient.map {
                $0.hasPrefix("Patient/") ? String($0.dropFirst("Patient/".count)) : $0
            }
            try await reportingFailures {
                let failures: [String] = try await addHolders(to: &filter)
                let selection = wholeLog || source.needsWholeLog ? nil : try AuditSelection(filter)
                var (rows, total, isActorKnown) = ([Row](), 0, actor == nil)
                var batches: Set<Bytes> = []
                var (anyBase, otherBases) = (filter, Set<KeyspaceID>())
                anyBase.holders = filter.holders.map { (nil, $0.id) }
                func keepNewest() { rows = rows.sorted { $0.time < $1.time }.suffix(limit) }
                let log = try await source.read(selection) { [filter] checkpoint, entries in
                    isActorKnown = isActorKnown || entries.contains { $0.actor == actor }
                    let found = entries.filter(filter.matches)
                    if !filter.holders.isEmpty {
                        otherBases.formUnion(
                            entries.filter { anyBase.matches($0) && !filter.matches($0) }.map(
                                \.keyspace))
                    }
                    guard !found.isEmpty, batches.insert(checkpoint.batch).inserted else {
                        return true
                    }
                    total += found.count
                    rows += found.map { Row($0, in: checkpoint) }
                    if rows.count / 2 > limit { keepNewest() }
                    return true
                }
                keepNewest()
                if !isActorKnown, selection != nil, patient != nil || since ?? until != nil {
                    var anyTime = AuditFilter()
                    anyTime.actor = actor
                    _ = try await source.read(try AuditSelection(anyTime)) { _, entries in
                        isActorKnown = entries.contains { $0.actor == actor }
                        return !isActorKnown
                    }
                }
                if rows.isEmpty, let keyspace = filter.keyspace, keyspace.isPlaced {
                    complain("no entry matches; check that a keyspace is or was named \(keyspace)")
                }
                try show(rows, try await coverage(for: filter))
                if total == 0, since ?? until != nil {
                    complain(
                        "nothing matches from \(since?.description ?? "the start") until \(until?.description ?? "now")"
                    )
                }
                if let actor, !isActorKnown {
                    complain(
                        "no entry has the actor \(escaped(actor)). Case matters, and a token's actor is jwt:SUBJECT or jwt:ISSUER:SUBJECT"
                    )
                }
                if total == 0, patient != nil {
                    complain(
                        "nothing matches. --patient takes a valid NHS number, or a Patient's resource id"
                    )
                }
                for base in otherBases.sorted() {
                    complain(
                        "warning: entries of \(base) have the same id, which may be another person's. If the patient was moved from there, also search by id with --keyspace \(base)"
                    )
                }
                if total > limit {
                    complain("\(total - limit) older entries also match; raise --limit")
                }
                if log.isTrimmed {
                    complain(
                        "this copy of the log lacks the oldest blocks; older entries were not searched"
                    )
                }
                for problem in log.problems {
                    let state: String = problem.kind == .unchecked ? "incomplete" : "damaged"
                    complain("the audit log is \(state): \(escaped(problem.description))")
                }
                for failure in failures {
                    complain(
                        "entries may be missing, because the NHS number was not looked up in \(escaped(failure))"
                    )
                }
                if !log.problems.isEmpty || !failures.isEmpty { throw ExitCode(1) }
            }
        }

        /// Most entries name a patient only by id, so an NHS number is looked up in the FHIR bases.
        ///
        /// - Returns: the bases in which that failed, with the causes.
        private func addHolders(to filter: inout AuditFilter) async throws -> [String] {
            guard let given = filter.patient else { return [] }
            let number: String = given.filter { !$0.isWhitespace && $0 != "-" }
            guard NHSNumber.isValid(number) else { return [] }
            filter.patient = number
            // With hyphens it may be an id as well.
            if given != number { filter.holders = [(nil, given)] }
            guard source.repository == nil else {
                complain(
                    "warning: in a repository, an NHS number finds only the entries that used it; also search by the Patient's id"
                )
                return []
            }
            let request = Spine_V1_FindPatientsRequest.with {
                ($0.nhsNumber, $0.base) = (number, filter.keyspace?.name ?? "")
            }
            let found: Spine_V1_FindPatientsResponse? = try await source.access.connection.run(
                keyspace: "default"
            ) {
                try await $0.findPatients(request)
            }
            guard let found else {
                complain(
                    "warning: this release of the server cannot look up NHS numbers; also search by the Patient's id"
                )
                return []
            }
            filter.holders += found.patients.compactMap { patient in
                KeyspaceID(name: patient.base).map { ($0, patient.id) }
            }
            return found.failures
        }

        /// nil for a repository's copy.
        private func coverage(for filter: AuditFilter) async throws -> AuditCoverage? {
            guard source.repository == nil else { return nil }
            return try await source.access.connection.run(keyspace: "default") { client in
                try await AuditCoverage(of: client, try await client.policy(), for: filter)
            }
        }

        private func show(_ rows: [Row], _ coverage: AuditCoverage?) throws {
            func show(json: some Encodable) throws {
                try source.access.output.print(
                    columns: [
                        "TIME", "KIND", "ACTOR", "ADDRESS", "OPERATION", "KEYSPACE", "OUTCOME",
                        "PATIENT", "WHAT",
                    ], rows: rows.map(\.cells), json: json, inSnakeCase: true)
            }
            if csv {
                print(CSV.text([Row.fieldNames] + rows.map(\.fields)), terminator: "")
            } else if withCoverage, let coverage {
                try show(
                    json: Report(
                        entries: rows, unauditedReads: coverage.unauditedReads,
                        unauditedWrites: coverage.unauditedWrites))
            } else {
                try show(json: rows)
            }
            let unknown = "a repository's copy does not show which keyspaces were not audited"
            for warning in coverage?.warnings ?? [unknown] { complain(warning) }
        }
    }
}

extension AuditEntry.Kind: ExpressibleByArgument {
    package init?(argument: String) {
        guard let kind = Self.allCases.first(where: { $0.name == argument }) else { return nil }
        self = kind
    }

    package static var allValueStrings: [String] { allCases.map(\.name) }
}

extension UTCTime {
    /// A date stands for its local midnight, so many days later.
    fileprivate init(timeOrDate text: String, addingDays days: Int32) throws {
        let parts: [Int32] = text.split(separator: "-").compactMap { Int32($0) }
        guard text.utf8.count == 10, parts.count == 3 else {
            self = try Self.argument(text)
            return
        }
        // `mktime` would take 30 February for a day in March.
        _ = try Self.argument(text + "T00:00:00Z")
        var day = tm()
        (day.tm_year, day.tm_mon, day.tm_mday, day.tm_isdst) = (
            parts[0] - 1900, parts[1] - 1, parts[2] + days, -1
        )
        self = UTCTime(microseconds: 0).adding(seconds: Int64(mktime(&day)))
    }
}
