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
            commandName: "status",
            abstract: "Show the audit levels, signer and newest checkpoint.",
            examples: ["spinectl audit status"])
        @OptionGroup var access: AccessOptions

        private struct Report: Encodable {
            var enabled: Bool
            var reads, writes, unauditedReads, unauditedWrites: [String]
            var keepBytes, entries, trimmedThrough, copiedThrough: UInt64
            var signer, checkpoint: String?
            var durable: Bool
            var groupsWanted: UInt32
            var groups: [Group]
        }

        private struct Group: Encodable {
            var name: String
            var chains = 0
            var entries: UInt64 = 0
            var uncopiedBlocks: UInt64 = 0
            /// Why it could not be read.
            var error: String?

            init(_ number: UInt32, _ client: SpineClient) async {
                name = KeyspaceID(auditGroup: number).name
                do {
                    let status = try await client.readAudit(
                        .with { ($0.statusOnly, $0.group) = (true, number) })
                    chains = status.chains.count
                    for chain in status.chains {
                        guard let head = try chain.head.checkpoint() else { continue }
                        entries += head.lastEntry
                        uncopiedBlocks += head.sequence - min(head.sequence, chain.copiedSequence)
                    }
                } catch {
                    self.error = "\(error)"
                }
            }

            var row: [String] {
                [
                    name,
                    error.map(escaped)
                        ?? "\(entries) entries in \(chains) chains; \(uncopiedBlocks) blocks are not in backups",
                ]
            }
        }

        func run() async throws {
            try access.refuseKeyspace()
            try await access.connection.run { client in
                let policy = try await client.policy()
                let log = try await client.readAudit(.with { $0.statusOnly = true })
                let head = try log.head.checkpoint()
                let coverage = try await AuditCoverage(of: client, policy)
                var groups: [Group] = []
                for group in log.groups { groups.append(await Group(group.number, client)) }
                let report = Report(
                    enabled: policy.isEnabled, reads: coverage.reads, writes: coverage.writes,
                    unauditedReads: coverage.unauditedReads,
                    unauditedWrites: coverage.unauditedWrites,
                    keepBytes: policy.auditBytesKept,
                    entries: groups.reduce(head?.lastEntry ?? 0) { $0 + $1.entries },
                    trimmedThrough: try log.floor.checkpoint()?.sequence ?? 0,
                    copiedThrough: log.copiedSequence,
                    signer: head?.signer, checkpoint: try head?.reference(),
                    durable: log.durable, groupsWanted: log.groupsWanted, groups: groups)
                func names(_ keyspaces: [String]) -> String {
                    keyspaces.isEmpty ? "none" : keyspaces.joined(separator: " ")
                }
                func block(_ sequence: UInt64) -> String {
                    sequence == 0 ? "nothing" : "through block \(sequence)"
                }
                let rows = [
                    [
                        "auditing",
                        report.enabled
                            ? "on" : "FHIR bases only, by address, because authentication is off",
                    ],
                    ["reads of", names(report.reads)], ["writes of", names(report.writes)],
                    ["unaudited reads", names(report.unauditedReads)],
                    ["unaudited writes", names(report.unauditedWrites)],
                    ["entries", "\(report.entries)"],
                    ["kept in the cluster", "up to \(report.keepBytes) bytes"],
                    ["trimmed", block(report.trimmedThrough)],
                    ["copied to backups", block(report.copiedThrough)],
                    ["signer", report.signer ?? "none yet"],
                    ["checkpoint", report.checkpoint ?? "none yet"],
                    ["durable", report.durable ? "on" : "off"],
                    ["groups", "\(report.groupsWanted)"],
                ]
                try access.output.print(
                    columns: [], rows: rows + groups.map(\.row), json: report, inSnakeCase: true)
            }
        }
    }

    struct Configure: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "set",
            abstract: "Set the keyspace's audit level, or how the log is kept.",
            discussion:
                "A FHIR base has the level all until you set another, and other keyspaces off.",
            examples: ["spinectl audit set writes --keyspace default"])
        @OptionGroup var access: AccessOptions

        enum Level: String, ExpressibleByArgument, CaseIterable { case off, reads, writes, all }

        @Argument(help: "Which of the keyspace's requests are audited: off, reads, writes or all.")
        var level: Level?
        @Option(help: "The size above which the oldest entries leave the cluster.")
        var keepBytes: UInt64?
        @Option(
            help:
                "Spread the entries of reads and writes over this many Raft groups; 0 keeps them in system."
        )
        var groups: UInt32?
        @Flag(
            inversion: .prefixedNo,
            help: "Respond to an audited read or write only once its entry is durable.")
        var durable: Bool?

        func validate() throws {
            guard level != nil || keepBytes != nil || groups != nil || durable != nil else {
                throw ValidationError(
                    "give off, reads, writes or all, or --keep-bytes, --groups or --durable")
            }
            guard groups ?? 0 <= KeyspaceID.auditGroupsMax else {
                throw ValidationError("--groups is from 0 to \(KeyspaceID.auditGroupsMax)")
            }
            guard keepBytes.map(Policy.auditBytesKeptRange.contains) ?? true else {
                throw ValidationError(
                    "--keep-bytes is from 65536 to \(Policy.auditBytesKeptRange.upperBound)")
            }
        }

        func run() async throws {
            var request = Spine_V1_SetAuditingRequest()
            request.keepBytes = keepBytes ?? 0
            if let groups { request.groups = groups }
            if let durable { request.durable = durable }
            if let level {
                request.keyspace = access.connection.keyspace
                (request.reads, request.writes) = (
                    [.reads, .all].contains(level), [.writes, .all].contains(level)
                )
            }
            let done =
                level.map { "auditing of keyspace \(request.keyspace): \($0)" }
                ?? (groups == nil && durable == nil ? "size set" : "audit settings changed")
            try await access.change(
                MethodPath.Access.setAuditing, request, usesKeyspace: level != nil, done: done)
        }
    }

    struct Verify: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "verify",
            abstract: "Check every signature and hash link of the log.",
            discussion: "The exit code is 1 if an entry was altered, removed or cut off.",
            examples: ["spinectl audit verify --signer signer.txt"]
        )
        @OptionGroup var source: AuditSource

        private struct Report: Encodable {
            var ok: Bool
            var entries: Int
            /// Besides that of `system`, which the next three describe.
            var memberChains: Int
            var firstBlock: UInt64?
            var signer, checkpoint: String?
            var problems, gaps: [String]
        }

        func run() async throws {
            try source.access.refuseKeyspace()
            try await reportingFailures {
                var gaps: [AuditGap] = []
                let log = try await source.read(nil) { _, entries in
                    gaps += entries.compactMap(AuditGap.init)
                    return true
                }
                let report = Report(
                    ok: log.problems.isEmpty, entries: log.entryCount,
                    memberChains: log.chainCount,
                    firstBlock: log.system.first?.sequence, signer: log.system.last?.signer,
                    checkpoint: try log.system.last?.reference(),
                    problems: log.problems.map(\.description), gaps: gaps.map(\.description)
                )
                let rows =
                    report.problems.map { [escaped($0)] }
                    + report.gaps.map { ["gap", escaped($0)] } + [
                        ["audit log", report.ok ? "ok" : "DAMAGED"],
                        ["entries", "\(report.entries)"],
                        ["members' chains", "\(report.memberChains)"],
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
