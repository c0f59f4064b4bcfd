import ArgumentParser
import Primitives
import RecordModel
import SnapshotArchive
import SpineClient

/// RPCs: `spine.v1.Recovery/…`. Takes a recovery point into a running, empty cluster. No keyspace
/// serves before all of them hold every row and the cluster's own count and digest equal the
/// archive's. An interrupted restore is finished, or begun again, by running the same command.
/// A refused restore is rolled back in every keyspace.
struct SnapshotRestoreCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "restore", abstract: "Restores a recovery point into an empty cluster.")

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @Flag(help: "Drop what an interrupted restore of another recovery point has brought so far.")
    var discardInterrupted = false
    @OptionGroup var point: RecoveryPointOptions

    private var directory: String { point.path }

    private struct Restored: Encodable {
        var name: String
        /// The recovery point's revision.
        var revision: Int64
        /// The keyspace's revision after the jump; the first write gets the next one.
        var resumedRevision: UInt64
        var versions: UInt64
        var digest: String
        enum CodingKeys: String, CodingKey {
            case name, revision, versions, digest
            case resumedRevision = "resumed_revision"
        }
    }

    func run() async throws {
        // The whole archive is checked before the cluster is told anything.
        let report = point.verify(for: .restore)
        guard report.isValid else {
            for problem in report.problems { complain("\(problem)") }
            complain("\(directory) is not a valid recovery point; nothing was restored")
            throw ExitCode(1)
        }
        try await connection.run { client in
            do {
                let reader = try ArchiveReader(
                    opening: directory, expectedManifest: report.manifestDigest)
                try await refuseSource(reader.manifest, client)
                try await requireRevisionJump(client)
                let restored = try await restore(reader, client)
                try output.print(
                    columns: ["KEYSPACE", "REVISION", "VERSIONS", "DIGEST", "RESUMED AT"],
                    rows: restored.map {
                        [
                            $0.name, "\($0.revision)", "\($0.versions)", $0.digest,
                            "\($0.resumedRevision)",
                        ]
                    } + [["restored, and serving"]], json: restored)
            } catch let error as ArchiveError {
                complain("\(error)")
                throw ExitCode(1)
            }
        }
    }

    /// The restored cluster has an identity of its own, so that nodes of the attacked one can never
    /// join it.
    private func refuseSource(_ manifest: Manifest, _ client: SpineClient) async throws {
        for case (_, .success(let node)) in await client.status()
        where node.clusterID == manifest.clusterID.rawValue {
            throw SpineError(
                code: .refused,
                message: "\(directory) was made from this very cluster "
                    + "(\(hexadecimal(node.clusterID))); restore into a new one, started with "
                    + "another --initial-cluster-token or other addresses")
        }
    }

    /// The cluster reads back everything it has taken, which may take longer than a call; it answers
    /// nothing meanwhile. So the answer is waited for by asking how the keyspace stands.
    private func finish(
        _ keyspace: Manifest.Keyspace, restoreID: String, _ client: SpineClient
    ) async throws {
        let deadline = ContinuousClock.now + .seconds(3600)
        while true {
            do throws(SpineError) {
                _ = try await client.finishRestore(
                    keyspace: keyspace.name, restoreID: restoreID, rowCount: keyspace.rowCount,
                    digest: keyspace.digest.bytes)
                return
            } catch {
                guard error.code == .unavailable, ContinuousClock.now < deadline else {
                    throw error
                }
                complain("keyspace \(keyspace.name): waiting for the cluster's check: \(error)")
            }
            try await Task.sleep(for: .seconds(1))
        }
    }

    private func restore(
        _ reader: ArchiveReader, _ client: SpineClient
    ) async throws -> [Restored] {
        // Named by its content: the same archive finds its own interrupted restore again.
        let id = "\(reader.manifestDigest)"
        var pending: [Manifest.Keyspace] = []
        // The keyspaces that serve now, and must serve again if the restore is refused.
        var untouched: Set<String> = []
        var isServing = true
        for keyspace in reader.manifest.keyspaces {
            let state = try await client.restoreState(keyspace: keyspace.name)
            if state.phase == "none" { untouched.insert(keyspace.name) }
            if state.restoreID != id, state.isUnfinished, !discardInterrupted {
                throw SpineError(
                    code: .refused,
                    message: "keyspace \(keyspace.name) is in the middle of a restore of another "
                        + "recovery point (manifest sha256 \(state.restoreID)); finish that one, or "
                        + "say --discard-interrupted; nothing was done")
            }
            isServing = isServing && state.restoreID == id && state.phase == "active"
            // What an interrupted run has brought this far need not be brought again.
            if state.restoreID == id, ["verified", "active"].contains(state.phase) { continue }
            pending.append(keyspace)
        }
        // An interrupted restore leaves at least one keyspace that does not serve yet.
        guard !isServing else {
            throw SpineError(
                code: .refused,
                message: "this cluster was restored from \(directory) already and is not empty; "
                    + "nothing was done")
        }
        try await load(pending, from: reader, restoreID: id, untouched: untouched, client)
        var restored: [Restored] = []
        for keyspace in reader.manifest.keyspaces {
            let state: RestoreState
            do throws(SpineError) {
                state = try await client.activateRestore(keyspace: keyspace.name, restoreID: id)
            } catch {
                // Once a keyspace serves the restored data, the only way is forward.
                if error.code == .refused, untouched.count == reader.manifest.keyspaces.count,
                    restored.isEmpty
                {
                    await rollBack(pending.map(\.name), restoreID: id, client)
                } else {
                    complain(Self.howToContinue)
                }
                throw error
            }
            restored.append(
                Restored(
                    name: keyspace.name, revision: keyspace.revision.rawValue,
                    resumedRevision: state.resumedRevision, versions: state.rowCount,
                    digest: LogicalDigest(bytes: state.digest)?.description ?? ""))
        }
        return restored
    }

    private static let howToContinue =
        "the restore is not finished: run this command again, or `spinectl snapshot abort`"

    /// A server of the previous release would restore without skipping any revisions. A new cluster
    /// reaches the level moments after its first election, so this waits for up to `--timeout`.
    private func requireRevisionJump(_ client: SpineClient) async throws {
        let deadline = ContinuousClock.now + .seconds(connection.timeout)
        while try await !client.restoreState(keyspace: "default").supportsRevisionJump {
            guard ContinuousClock.now < deadline else {
                throw SpineError(
                    code: .refused,
                    message: "a restore needs cluster level 2: every member must be upgraded and "
                        + "started (or removed), and the level not held (see `spinectl upgrade status`); nothing "
                        + "was done")
            }
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    /// Begins, loads and verifies the keyspaces. None of them serves afterwards.
    private func load(
        _ keyspaces: [Manifest.Keyspace], from reader: ArchiveReader, restoreID: String,
        untouched: Set<String>, _ client: SpineClient
    ) async throws {
        var begun: [String] = []
        var hasBegunAll = false
        do {
            // All begin before any takes rows: from here on none of them serves.
            for keyspace in keyspaces {
                do throws(SpineError) {
                    _ = try await client.beginRestore(
                        keyspace: keyspace.name, restoreID: restoreID,
                        revision: UInt64(keyspace.revision.rawValue),
                        compactRevision: UInt64(keyspace.compactRevision.rawValue),
                        historyFloor: keyspace.historyFloor.map { UInt64($0.rawValue) },
                        skippedRevisions: keyspace.skippedRevisions,
                        keepsOtherRestore: !discardInterrupted)
                    begun.append(keyspace.name)
                } catch {
                    if error.code == .outcomeUnknown { begun.append(keyspace.name) }
                    throw error
                }
            }
            hasBegunAll = true
            for keyspace in keyspaces {
                var chunks = try reader.rows(of: keyspace.name)
                while let chunk = try chunks.next() {
                    _ = try await client.applyRestoreRows(
                        keyspace: keyspace.name, restoreID: restoreID, sequence: chunk.sequence,
                        rows: chunk.rows)
                }
            }
            for keyspace in keyspaces { try await finish(keyspace, restoreID: restoreID, client) }
        } catch {
            // An outage during the load is an interruption: the cluster stays out of service, so
            // that clients do not mistake it for a restored one.
            if hasBegunAll, (error as? SpineError)?.code != .refused {
                complain(Self.howToContinue)
            } else {
                await rollBack(begun.filter(untouched.contains), restoreID: restoreID, client)
            }
            throw error
        }
    }

    private func rollBack(_ keyspaces: [String], restoreID: String, _ client: SpineClient) async {
        for keyspace in keyspaces {
            do throws(SpineError) {
                _ = try await client.abortRestore(keyspace: keyspace, restoreID: restoreID)
            } catch {
                complain(
                    "failed to roll back keyspace \(keyspace): \(error); if it does not serve, run "
                        + "`spinectl snapshot abort`")
            }
        }
    }
}
