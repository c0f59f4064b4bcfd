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
}
