import AccessModel
import ArgumentParser
import AuditTrail
import Foundation
import Primitives
import RecordModel
import SpineClient
import SwiftProtobuf
import WireProtocol

/// The audit log (docs/operations/audit.md).
struct AuditCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "audit", abstract: "Configure, verify and search the audit log.",
        examples: ["spinectl audit search --kind login --limit 50"],
        subcommands: [Status.self, Configure.self, Verify.self, Search.self])

    struct Status: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Show the audit levels, signer and newest checkpoint.",
            examples: ["spinectl audit status"])
        @OptionGroup var access: AccessOptions

        private struct Report: Encodable {
            var enabled: Bool
            var reads, writes, unauditedReads, unauditedWrites: [String]
            var keepBytes, entries, trimmedThrough, copiedThrough: UInt64
            var signer, checkpoint: String?
        }

        func run() async throws {
            try access.refuseKeyspace()
            try await access.connection.run { client in
                let policy = try await client.policy()
                let log = try await client.readAudit(.with { $0.statusOnly = true })
                let head = try log.head.checkpoint()
                let coverage = try await AuditCoverage(of: client, policy)
                let report = Report(
                    enabled: policy.isEnabled, reads: policy.auditedReads.sorted().map(\.name),
                    writes: policy.auditedWrites.sorted().map(\.name),
                    unauditedReads: coverage.unauditedReads,
                    unauditedWrites: coverage.unauditedWrites,
                    keepBytes: policy.auditBytesKept, entries: head?.lastEntry ?? 0,
                    trimmedThrough: try log.floor.checkpoint()?.sequence ?? 0,
                    copiedThrough: log.copiedSequence,
                    signer: head?.signer, checkpoint: try head?.reference())
                func names(_ keyspaces: [String]) -> String {
                    keyspaces.isEmpty ? "none" : keyspaces.joined(separator: " ")
                }
                func block(_ sequence: UInt64) -> String {
                    sequence == 0 ? "nothing" : "through block \(sequence)"
                }
                let rows = [
                    ["auditing", report.enabled ? "on" : "off, because authentication is off"],
                    ["reads of", names(report.reads)], ["writes of", names(report.writes)],
                    ["unaudited reads", names(report.unauditedReads)],
                    ["unaudited writes", names(report.unauditedWrites)],
                    ["entries", "\(report.entries)"],
                    ["kept in the cluster", "up to \(report.keepBytes) bytes"],
                    ["trimmed", block(report.trimmedThrough)],
                    ["copied to backups", block(report.copiedThrough)],
                    ["signer", report.signer ?? "none yet"],
                    ["checkpoint", report.checkpoint ?? "none yet"],
                ]
                try access.output.print(columns: [], rows: rows, json: report, inSnakeCase: true)
            }
        }
    }

    struct Configure: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "set",
            abstract: "Set the keyspace's audit level, or the log's size.",
            examples: ["spinectl audit set all --keyspace fhir"])
        @OptionGroup var access: AccessOptions

        enum Level: String, ExpressibleByArgument, CaseIterable { case off, reads, writes, all }

        @Argument(help: "Which of the keyspace's requests are audited: off, reads, writes or all.")
        var level: Level?
        @Option(help: "The size above which the oldest entries leave the cluster.")
        var keepBytes: UInt64?

        func validate() throws {
            guard level != nil || keepBytes != nil else {
                throw ValidationError("give off, reads, writes or all, or --keep-bytes")
            }
            guard keepBytes.map(Policy.auditBytesKeptRange.contains) ?? true else {
                throw ValidationError(
                    "--keep-bytes is from 65536 to \(Policy.auditBytesKeptRange.upperBound)")
            }
        }

        func run() async throws {
            var request = Spine_V1_SetAuditingRequest()
            request.keepBytes = keepBytes ?? 0
            if let level {
                request.keyspace = access.connection.keyspace
                (request.reads, request.writes) = (
                    [.reads, .all].contains(level), [.writes, .all].contains(level)
                )
            }
            let done = level.map { "auditing of keyspace \(request.keyspace): \($0)" } ?? "size set"
            try await access.change(
                MethodPath.Access.setAuditing, request, usesKeyspace: level != nil, done: done)
        }
    }

    struct Verify: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Check every signature and hash link of the log.",
            discussion: "The exit code is 1 if an entry was altered, removed or cut off.",
            examples: ["spinectl audit verify --signer signer.txt"]
        )
        @OptionGroup var source: AuditSource

        private struct Report: Encodable {
            var ok: Bool
            var entries: Int
            var firstBlock: UInt64?
            var signer, checkpoint: String?
            var problems: [String]
        }

        func run() async throws {
            try source.access.refuseKeyspace()
            try await reportingFailures {
                let log = try await source.read { _, _ in }
                let report = Report(
                    ok: log.problems.isEmpty, entries: log.entryCount,
                    firstBlock: log.first?.sequence, signer: log.last?.signer,
                    checkpoint: try log.last?.reference(), problems: log.problems.map(\.description)
                )
                let rows =
                    report.problems.map { [escaped($0)] } + [
                        ["audit log", report.ok ? "ok" : "DAMAGED"],
                        ["entries", "\(report.entries)"],
                        ["first block", report.firstBlock.map { "\($0)" } ?? "none"],
                        ["signer", report.signer ?? "none"],
                        ["checkpoint", report.checkpoint ?? "none"],
                    ]
                try source.access.output.print(
                    columns: [], rows: rows, json: report, inSnakeCase: true)
                if source.signer.signer.isEmpty || source.checkpoint.isEmpty {
                    complain(
                        "warning: without both --signer and --checkpoint, a log that was replaced or cut off as a whole can pass"
                    )
                }
                if !report.ok { throw ExitCode(1) }
            }
        }
    }

    struct Search: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            abstract: "Verify the log and list entries matching all options.",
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
        @Option(help: "The ID of a FHIR Patient: any request about that patient.") var patient:
            String?
        @Option(
            help: ArgumentHelp("From this time on.", valueName: "time"), transform: UTCTime.argument
        ) var since: UTCTime?
        @Option(
            help: ArgumentHelp("Before this time.", valueName: "time"), transform: UTCTime.argument)
        var until: UTCTime?
        @Option(help: "Print only this many of the newest entries.") var limit = 10_000
        @Flag(
            help:
                "With -o json: print an object with the entries and the unaudited keyspaces, instead of an array."
        )
        var withCoverage = false

        func validate() throws {
            guard limit > 0 else { throw ValidationError("--limit must be at least 1") }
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

            var cells: [String] {
                let listed = keys.prefix(3) + (keys.count > 3 ? ["and \(keys.count - 3) more"] : [])
                let what = (listed + [detail, count > 1 ? "(\(count) times)" : ""]).filter {
                    !$0.isEmpty
                }.joined(separator: " ")
                return ["\(time)", kind, actor, address, operation, keyspace, outcome, what].map {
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
                var (rows, total) = ([Row](), 0)
                let log = try await source.read { checkpoint, entries in
                    let found = entries.filter(filter.matches)
                    total += found.count
                    rows += found.map { Row($0, in: checkpoint) }
                    if rows.count / 2 > limit { rows.removeFirst(rows.count - limit) }
                }
                rows = rows.sorted { $0.time < $1.time }.suffix(limit)
                if rows.isEmpty, let keyspace = filter.keyspace, keyspace.isPlaced {
                    complain("no entry matches; check that a keyspace is or was named \(keyspace)")
                }
                try show(rows, try await coverage(for: filter))
                if total == 0, patient != nil {
                    complain(
                        "nothing matches. --patient takes a Patient's resource id, not an NHS number"
                    )
                }
                if total > limit {
                    complain("\(total - limit) older entries also match; raise --limit")
                }
                if let first = log.first, first.sequence > 1 {
                    complain(
                        "this copy of the log starts at block \(first.sequence); older entries were not searched"
                    )
                }
                for problem in log.problems {
                    complain("the audit log is damaged: \(escaped(problem.description))")
                }
                if !log.problems.isEmpty { throw ExitCode(1) }
            }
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
                        "WHAT",
                    ], rows: rows.map(\.cells), json: json, inSnakeCase: true)
            }
            if withCoverage, let coverage {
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
