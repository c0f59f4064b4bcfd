import BackupRepository
import Primitives
import RecordModel
import RecoveryRepository
import SpineClient
import WireProtocol

/// The search indexes of a restore's FHIR bases (docs/formats/ingestion.md, "Serving early").
extension OnlineRestore {
    /// The restore stops waiting for an index that has not changed for so long.
    private static let indexStallMax: Duration = .seconds(60)

    /// Waits for what the leader of a verified base indexes before the activation.
    func awaitIndex(of base: RestoredKeyspace) async throws {
        var last = (count: UInt64(0), time: ContinuousClock.now)
        while let count = try await indexState(of: base).recordsIndexed {
            if count != last.count { last = (count, .now) }
            guard .now - last.time < Self.indexStallMax else {
                return workspace.warn(
                    "the search index of \(base.id) has stopped at \(count) records, so the base opens without it; see its leader's log and GET $reindex"
                )
            }
            workspace.progress("indexing the records of \(base.id)", count, of: 0)
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    /// Returns when the indexes that these groups were restored without are complete.
    ///
    /// - Parameter opening: activates the groups, if this run does so.
    /// - Parameter sends: false if the members' runs do.
    func completeIndexes(
        of keyspaces: [RestoredKeyspace], sends: Bool, opening: () async throws -> Void = {}
    ) async throws {
        var lacking: [RestoredKeyspace] = []
        for keyspace in keyspaces where keyspace.id.isFHIR {
            let state = try await indexState(of: keyspace)
            if state.restoreID == id, state.index != nil { lacking.append(keyspace) }
        }
        guard !lacking.isEmpty else { return try await opening() }
        let sender = IndexSender(client: client, restoreID: id, guess: recordsTime)
        defer { sender.stop() }
        if sends { lacking.forEach(sender.expect) }
        try await opening()
        do {
            if sends { try await sendIndexes(of: lacking, with: sender) }
            for keyspace in lacking { try await awaitRest(ofIndexOf: keyspace) }
        } catch {
            workspace.note(
                "the records are restored, but searches do not work yet: run this command again, or the leader of an open base builds its index; GET $reindex shows the progress"
            )
            throw error
        }
    }

    private func sendIndexes(of keyspaces: [RestoredKeyspace], with sender: IndexSender)
        async throws
    {
        var made: GroupBuilder?
        var builds: [(build: GroupBuild, isNew: Bool, first: UInt64)] = []
        for keyspace in keyspaces {
            let kept = unsentIndexes.removeValue(forKey: keyspace.id)
            guard let index = try await indexState(of: keyspace).index, !index.abandoned else {
                sender.forget(keyspace.id)
                continue
            }
            try await awaitIndex(of: keyspace)
            if let kept {
                builds.append((kept, false, index.nextSequence))
                continue
            }
            if made == nil {
                made = try await builder(RestoreMeter(keyspaces, workspace: workspace))
            }
            guard let build = try await made?.begin(keyspace, defersTerms: true) else { continue }
            builds.append((build, true, index.nextSequence))
        }
        try await withThrowingTaskGroup(of: Void.self) { [workspace] tasks in
            var started = 0
            while !builds.isEmpty {
                if started >= Self.buildsMax { try await tasks.next() }
                let (build, isNew, first) = builds.removeFirst()
                tasks.addTask {
                    defer { sender.forget(build.keyspace.id) }
                    // An earlier run has sent the records, but the index is built from what that pass sorts.
                    if isNew { try await build.streamRecords(adding: { _, _ in [] }, to: { _ in }) }
                    do { try await sender.send(build, from: first) } catch let error as SpineError
                        where error.code == .refused
                    {
                        workspace.warn(
                            "keyspace \(build.keyspace.id) has refused its search index, so its leader builds it, which is slower: \(error)"
                        )
                    }
                }
                started += 1
            }
            for try await _ in tasks {}
        }
    }

    /// Another run sends it, or the leader builds it.
    private func awaitRest(ofIndexOf base: RestoredKeyspace) async throws {
        var last = (progress: [UInt64](), time: ContinuousClock.now)
        while case let state = try await indexState(of: base), let index = state.index {
            // A closed base's leader waits for the run that opens it.
            if state.progress.phase != .active { return }
            if [index.records, index.updated] != last.progress {
                last = ([index.records, index.updated], .now)
            }
            guard .now - last.time < Self.indexStallMax else {
                throw SpineError(
                    code: .unavailable,
                    message:
                        "the search index of \(base.id) has stopped at \(index.records) records; see its leader's log"
                )
            }
            workspace.progress("indexing the records of \(base.id)", index.records, of: 0)
            try await Task.sleep(for: .milliseconds(250))
        }
    }

    private func indexState(of base: RestoredKeyspace) async throws -> RestoreState {
        try await Self.patiently(base, workspace) {
            try await client.restoreState(keyspace: base.id.name)
        }
    }
}
