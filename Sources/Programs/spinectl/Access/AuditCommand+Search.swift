import AccessModel
import ArgumentParser
import AuditTrail
import FHIRValidation
import Foundation
import Primitives
import RecordModel
import RecoveryRepository
import SpineClient
import SwiftProtobuf
import WireProtocol

extension AuditCommand {
    struct Search: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "search",
            abstract: "List the entries that match all options.",
            examples: [
                "spinectl audit search --patient ada --kind read",
                "spinectl audit search --actor dispensing --since 2026-03-01T09:00:00Z",
            ])
        @OptionGroup var source: AuditSource
        @OptionGroup var names: OrganisationNameOptions

        @Option(help: "A user, or jwt: and a token's subject.") var actor: String?
        @Option(help: "request, result, login, denied, read or write. Repeatable.") var kind:
            [AuditEntry.Kind] = []
        @Option(help: "A key that the request named, or that its range included.") var record:
            String?
        @Option(
            help:
                "An NHS number, or the ID of a FHIR Patient: any request about that person, across bases and merges, with nothing of other patients."
        )
        var patient: String?
        @Flag(help: "With --patient: print whole entries, which may name other patients.")
        var unredacted = false
        @Flag(help: "Only requests that overrode a rule of the record policy.") var overrides =
            false
        @Flag(help: "Only requests that stated a reason for emergency access.") var emergency =
            false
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
            guard !unredacted || patient != nil else {
                throw ValidationError("--unredacted needs --patient")
            }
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
            var entries: [AuditRow]
            var unauditedReads, unauditedWrites: [String]
            var restored: UTCTime?
            var gaps: [String]
        }

        /// The result of one pass over the log.
        private struct Matches {
            var rows: [AuditRow] = []
            var total = 0
            var isActorKnown = false
            /// Their entries have one of the patient's ids from another base.
            var otherBases: Set<KeyspaceID> = []
            var survey = AuditSurvey()
        }

        private var usesIndex: Bool { !wholeLog && !source.needsWholeLog }

        private func search(_ filter: AuditFilter) async throws -> (Matches, AuditReading) {
            var (found, batches, anyBase) = (Matches(), Set<Bytes>(), filter)
            anyBase.patient = filter.patient.map {
                AuditSubject(everywhere: $0.everywhere.union($0.ids.values.joined()))
            }
            let reader: AuditSubject? = unredacted ? nil : filter.patient
            func keepNewest() { found.rows = found.rows.sorted { $0.time < $1.time }.suffix(limit) }
            let log = try await source.read(usesIndex ? try AuditSelection(filter) : nil) {
                checkpoint, entries in
                found.isActorKnown = found.isActorKnown || entries.contains { $0.actor == actor }
                guard !batches.contains(checkpoint.batch) else { return true }
                for entry in entries {
                    found.survey.add(entry, filter)
                    if filter.matches(entry) {
                        batches.insert(checkpoint.batch)
                        found.total += 1
                        found.rows.append(AuditRow(entry, in: checkpoint, for: reader))
                    } else if filter.patient != nil, anyBase.matches(entry) {
                        found.otherBases.insert(entry.keyspace)
                    }
                }
                if found.rows.count / 2 > limit { keepNewest() }
                return true
            }
            keepNewest()
            return (found, log)
        }

        func run() async throws {
            var filter = AuditFilter()
            (filter.actor, filter.kinds, filter.since, filter.until) = (
                actor, Set(kind), since, until
            )
            filter.keyspace = source.access.connection.namedKeyspace.flatMap(KeyspaceID.init(name:))
            filter.key = record.map { Bytes($0.utf8) }
            if overrides { filter.fields.insert(.overrides) }
            if emergency { filter.fields.insert(.emergency) }
            try await reportingFailures {
                let given = try names.fromFiles()
                filter.patient = try await subject(in: filter.keyspace, withKeys: false)
                var (found, log) = try await search(filter)
                // A Patient may have lost the number outside the period.
                var whole: AuditSurvey = found.survey
                if patient != nil, usesIndex, since ?? until != nil {
                    var anyTime = filter
                    (anyTime.since, anyTime.until) = (nil, nil)
                    whole = try await search(anyTime).0.survey
                }
                if whole.hasFormerPatients {
                    filter.patient = filter.patient.map(whole.addingFormerPatients)
                    (found, log) = try await search(filter)
                }
                if found.survey.needsKeys {
                    filter.patient = try await subject(in: filter.keyspace, withKeys: true)
                        .map(whole.addingFormerPatients).map(found.survey.addingKeys)
                    (found, log) = try await search(filter)
                }
                let (rows, total, failures) = (
                    found.rows, found.total, filter.patient?.failures ?? []
                )
                var isActorKnown: Bool = actor == nil || found.isActorKnown
                if !isActorKnown, usesIndex, patient != nil || since ?? until != nil {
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
                let restored: UTCTime? = [log.restored, filter.patient?.restored].compactMap(\.self)
                    .filter { time in since.map { $0 < time } ?? true }.max()
                let named = await names.naming(rows, given: given, source)
                var gaps: [String] = []
                _ = try await source.read(
                    try AuditSelection(AuditGap.filter(for: filter)), warns: false
                ) { _, entries in
                    gaps += entries.compactMap(AuditGap.init).filter { $0.overlaps(filter) }.map(
                        \.description)
                    return true
                }
                try show(named, try await coverage(for: filter), restored: restored, gaps: gaps)
                for gap in gaps { complain("warning: \(escaped(gap))") }
                if let restored {
                    complain(
                        "warning: records were restored from a backup at \(restored). Earlier requests are in the audit log of the backup's source: search it with --repository and --identity"
                    )
                }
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
                let isUnheld: Bool = filter.patient?.isUnheld == true && !whole.hasFormerPatients
                let isUnknown: Bool = isUnheld && total == 0 && !whole.hasEntries
                if isUnknown {
                    complain(
                        "cannot tell whether this person's record was used: no entry has the NHS number"
                    )
                } else if total == 0, patient != nil, restored == nil {
                    complain(
                        "nothing matches. --patient takes a valid NHS number, or a Patient's resource id"
                    )
                }
                if isUnheld, source.repository == nil {
                    complain("warning: \(AuditSubject.unheldWarning)")
                }
                for (base, ids) in whole.renumbered.sorted(by: { $0.key < $1.key }) {
                    for (id, time) in ids.sorted(by: { $0.key < $1.key }) {
                        complain(
                            "warning: Patient/\(escaped(id)) of \(base) had the NHS number until \(time), and may be another person. Its later entries are left out; search by its id for those"
                        )
                    }
                }
                for warning in filter.patient?.warnings ?? [] {
                    complain("warning: \(escaped(warning))")
                }
                if found.survey.unresolved > 0 {
                    complain(
                        "warning: the patients of \(found.survey.unresolved) other entries could not all be worked out. Without --patient, they show \"patients may be missing\""
                    )
                }
                for base in found.otherBases.sorted() {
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
                        "entries may be missing, because the patient was not looked up in \(escaped(failure))"
                    )
                }
                if !log.problems.isEmpty || !failures.isEmpty || isUnknown { throw ExitCode(1) }
            }
        }

        /// Looks `--patient` up in the FHIR bases, for the person's other ids and NHS numbers.
        ///
        /// - Parameter asID: even if it has the form of an NHS number.
        private func subject(in base: KeyspaceID?, withKeys: Bool, asID: Bool = false) async throws
            -> AuditSubject?
        {
            guard let given = patient.map({ String($0.trimmingPrefix("Patient/")) }) else {
                return nil
            }
            guard !given.isEmpty else { return AuditSubject() }
            let number: String = given.filter { !$0.isWhitespace && $0 != "-" }
            let isNumber: Bool = !asID && NHSNumber.isValid(number)
            // With hyphens it may be an id as well.
            var subject = AuditSubject(everywhere: isNumber ? [given, number] : [given])
            let advice = "also search by each id and NHS number that the patient has had"
            guard source.repository == nil else {
                subject.isUnheld = isNumber
                subject.warnings = [
                    "in a repository, an id or NHS number finds only the entries that used it, and those of a Patient that has lost the number; \(advice)"
                ]
                return subject
            }
            let request = Spine_V1_FindPatientsRequest.with {
                if isNumber { $0.nhsNumber = number } else { $0.id = given }
                ($0.base, $0.withRecords) = (base?.name ?? "", withKeys)
            }
            let found: Spine_V1_FindPatientsResponse = try await source.access.connection.run(
                keyspace: "default"
            ) {
                try await $0.findPatients(request)
            }
            subject.add(found)
            if let base, subject.unrelated.contains(base.whole) {
                if isNumber {
                    return try await self.subject(in: base, withKeys: withKeys, asID: true)
                }
                subject.unrelated = []
            }
            subject.everywhere.formUnion(found.nhsNumbers)
            return subject
        }

        /// nil for a repository's copy.
        private func coverage(for filter: AuditFilter) async throws -> AuditCoverage? {
            guard source.repository == nil else { return nil }
            return try await source.access.connection.run(keyspace: "default") { client in
                try await AuditCoverage(of: client, try await client.policy(), for: filter)
            }
        }

        private func show(
            _ rows: [AuditRow], _ coverage: AuditCoverage?, restored: UTCTime?, gaps: [String]
        ) throws {
            func show(json: some Encodable) throws {
                try source.access.output.print(
                    columns: [
                        "TIME", "KIND", "ACTOR", "ADDRESS", "OPERATION", "KEYSPACE", "OUTCOME",
                        "PATIENT", "WHAT",
                    ], rows: rows.map(\.cells), json: json, inSnakeCase: true)
            }
            if csv {
                print(CSV.text([AuditRow.fieldNames] + rows.map(\.fields)), terminator: "")
            } else if withCoverage, let coverage {
                try show(
                    json: Report(
                        entries: rows, unauditedReads: coverage.unauditedReads,
                        unauditedWrites: coverage.unauditedWrites, restored: restored, gaps: gaps))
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
