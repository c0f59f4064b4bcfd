import ArgumentParser
import BackupRepository
import Foundation
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore
import SpineClient

struct StandbyRejoinCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "rejoin",
        abstract: "Make a former primary a standby, and list its writes that never arrived.",
        discussion:
            "It stops the cluster. `standby follow` then replaces its records. --signer is that of the cluster which serves now.",
        examples: [
            #"""
            spinectl standby rejoin s3://standby/own --context old \
            --signer new-signer.txt --lost-writes lost.csv
            """#
        ])

    @Argument(
        help: ArgumentHelp(
            "The repository of the cluster that serves now.", valueName: "repository"))
    var repository: String
    @Option(
        help: ArgumentHelp(
            "A new file for the list. It has the records' contents.", valueName: "file"))
    var lostWrites: String
    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var trust: TrustOptions
    @OptionGroup var output: OutputOptions

    mutating func validate() throws {
        connection.ignoreKeyspace(for: "standby")
        try connection.requireNamedCluster()
    }

    func run() async throws {
        try await reportingFailures {
            let backups: BackupReader = try await trust.signedReader(
                at: try RepositoryLocation(absolute: repository))
            let chain: Chain = try await backups.chain(for: Chain.Period(from: nil, to: nil))
            guard let point = chain.spans.last?.point else {
                throw BackupProblem(
                    .unreachable,
                    "\(repository) has no complete recovery point yet; nothing was done")
            }
            let successor: ChainManifest = try await chain.manifest(of: point)
            _ = try SealedDetails(opening: successor, with: backups.identities)
            try await connection.runOnCluster { client in
                try await requireSuccessor(successor, of: client)
                let count: Int = try await rejoin(client, successor, cluster: point.cluster)
                try output.print(
                    columns: [],
                    rows: [
                        [
                            "the cluster is a standby; \(count.counting("write")) that never arrived, listed in \(lostWrites)"
                        ]
                    ],
                    json: ["lost_writes": count])
            }
        }
    }

    /// A mistaken repository or context must not stop the cluster that serves.
    private func requireSuccessor(_ successor: ChainManifest, of client: SpineClient) async throws {
        let own: RestoreState = try await client.restoreState(keyspace: KeyspaceID.default.name)
        guard !own.isStandby else {
            throw BackupProblem(.refused, "the cluster is a standby already")
        }
        let resumed: Revision? = successor.keyspaces.first { $0.name == KeyspaceID.default.name }?
            .point?.skippedRevisions.end
        guard UInt64(clamping: resumed?.rawValue ?? 0) > own.resumedRevision else {
            throw BackupProblem(
                .refused,
                "\(repository) is not of a cluster that was promoted after this one; nothing was done"
            )
        }
    }

    private func rejoin(_ client: SpineClient, _ successor: ChainManifest, cluster: UInt64)
        async throws -> Int
    {
        // After an interruption, the earlier list may have the writes of groups that are closed by now.
        guard !FileManager.default.fileExists(atPath: lostWrites) else {
            throw BackupProblem(
                .refused,
                "--lost-writes: \(lostWrites) exists; keep it, and name another file; nothing was done"
            )
        }
        let old = StepDown(client)
        try await old.requireReadable { try connection.client(keyspace: $0, as: nil) }
        try await old.permit()
        let revisions: [String: Revision] = try await old.fence()
        let lines = ExternalSorter(scratch: trust.workspace.scratch)
        try await old.forEachLostWrite(in: revisions, successor: successor.keyspaces) {
            try connection.client(keyspace: $0, as: nil)
        } _: { group, version in
            let record: Record? = if case .put(let record) = version.kind { record } else { nil }
            let value: Bytes = record?.value ?? []
            let text: String? = String(validating: value, as: UTF8.self)
            let line: String = CSV.line([
                "\(UTCTime(microseconds: version.timestamp.microseconds))", group.whole.name,
                String(decoding: version.key, as: UTF8.self),
                version.isExpunge ? "expunge" : record == nil ? "delete" : "put",
                String((version.actor ?? "").prefix { $0 != "\u{1F}" }), text ?? "",
                Data(version.key).base64EncodedString(), Data(value).base64EncodedString(),
            ])
            try lines.add(
                key: ExternalSorter.ordered(version.timestamp.microseconds)[...],
                value: ArraySlice(line.utf8))
        }
        try Workspace.replace(lostWrites) { write in
            try write(
                CSV.text([
                    [
                        "time", "keyspace", "key", "change", "actor", "value", "key_base64",
                        "value_base64",
                    ]
                ]))
            let cursor: ExternalSorter.Cursor = try lines.cursor()
            while let (_, line) = try cursor.next() {
                try write(String(decoding: line, as: UTF8.self))
            }
        }
        try await old.demote(following: cluster)
        return lines.count
    }
}
