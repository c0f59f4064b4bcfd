import BackupRepository
import Primitives
import RecordModel
import SpineClient

/// Sends the rows of an online restore. Several groups each have one request in flight while the next rows are read.
struct RowSender {
    /// Groups that are sent, or checked by the cluster, at once.
    static let groupsMax = 8

    /// A group's rows from the first piece that the cluster lacks.
    final class Group {
        let keyspace: RestoredKeyspace
        let stream: any RowStream
        fileprivate var sequence: UInt64 = 0
        fileprivate var count: UInt64 = 0
        fileprivate var request: Task<UInt64, any Error>?

        init(_ keyspace: RestoredKeyspace, of source: any RestoreSource) throws {
            self.keyspace = keyspace
            stream = try source.rows(of: keyspace.id, skippingThrough: nil)
        }

        /// - Returns: false if the cluster's rows are not the first pieces of the source.
        func skip(to state: RestoreState) async throws -> Bool {
            var digest = LogicalDigest()
            while sequence < state.nextSequence, let rows = try await stream.next() {
                count += digest.add(rows: rows[...])
                sequence += 1
            }
            return sequence == state.nextSequence && digest.bytes == state.digest
        }
    }

    let client: SpineClient
    let restoreID: String
    let meter: RestoreMeter

    /// When it throws, no request is in flight any more.
    func send<Job>(_ jobs: [Job], open: (Job) async throws -> Group) async throws {
        var (waiting, active) = (jobs[...], [Group]())
        do {
            while true {
                while active.count < Self.groupsMax, let job = waiting.popFirst() {
                    active.append(try await open(job))
                    meter.resumed(active[active.count - 1].count)
                }
                guard let group = active.first else { return }
                let hasMore = try await advance(group)
                active.removeFirst()
                if hasMore { active.append(group) }
            }
        } catch {
            for group in active { _ = await group.request?.result }
            throw error
        }
    }

    private func advance(_ group: Group) async throws -> Bool {
        let rows = try await group.stream.next()
        if let count = try await group.request?.cancellableValue {
            meter.add(count - min(group.count, count))
            group.count = count
        }
        guard let rows else { return false }
        group.request = TaskScope.spawn {
            [client, restoreID, name = group.keyspace.id.name, sequence = group.sequence] in
            try await client.applyRestoreRows(
                keyspace: name, restoreID: restoreID, sequence: sequence, rows: rows
            ).rowCount
        }
        group.sequence += 1
        return true
    }
}
