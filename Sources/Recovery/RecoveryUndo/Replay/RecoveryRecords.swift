import Primitives
import RecordModel
import SpineClient
import SwiftProtobuf
import WireProtocol

/// What a revert and a replay need from one keyspace or partition of a cluster. Tests implement it in memory.
package protocol RecoveryRecords: Sendable {
    /// Only the key, the contents and `modRevision` count.
    func liveRecord(_ key: Bytes) async throws -> Record?
    /// Newest first: at most `limit` versions, of those at or before `revision`.
    func versions(of key: Bytes, through revision: Int64, limit: Int) async throws -> [KeyVersion]
    func openWrites() async throws -> any RecoveryWrites
    func revert(_ request: Spine_V1_RevertRequest) async throws(SpineError)
        -> Spine_V1_RevertResponse
    func replay(_ request: Spine_V1_ReplayRequest) async throws -> Spine_V1_ReplayResponse
    /// The caller's user and roles, encoded; nil if the cluster cannot tell.
    func ownPolicy() async throws(SpineError) -> [UInt8]?
    /// nil if the cluster cannot tell.
    func keyspaceNames() async throws -> [String]?
}

/// Conditional key-value writes, each of which is applied at most once and marked as a revert's.
package protocol RecoveryWrites: Sendable {
    /// Applies all or none. False if a record is not at its expected revision.
    func apply(_ writes: [ConditionalWrite]) async throws -> Bool
    func close() async
}

package struct KeyVersion: Sendable {
    package var revision: Int64
    package var isDeletion: Bool
    package var isExpunge: Bool

    package init(revision: Int64, isDeletion: Bool, isExpunge: Bool) {
        (self.revision, self.isDeletion, self.isExpunge) = (revision, isDeletion, isExpunge)
    }
}

package struct ConditionalWrite: Sendable {
    package var key: Bytes
    /// nil deletes the record.
    package var record: Record?
    /// The record's modRevision; 0 if it must be absent.
    package var expected: Int64
}

extension SpineClient: RecoveryRecords {
    package func liveRecord(_ key: Bytes) async throws -> Record? {
        try await record(key).map { found in
            Record(
                key: found.key, value: found.value, createRevision: Revision(found.modRevision),
                modRevision: Revision(found.modRevision), version: 1, timestamp: .zero,
                terms: found.terms.map { IndexTerm(name: $0.name, value: $0.value) },
                contentType: Bytes(found.contentType.utf8))
        }
    }

    package func versions(of key: Bytes, through revision: Int64, limit: Int) async throws
        -> [KeyVersion]
    {
        var found: [KeyVersion] = []
        var continuation: SpineContinuation?
        // `upTo` would fail for a revision that a restored cluster has skipped or compacted.
        repeat {
            let page: SpineHistoryPage = try await history(
                of: key, parts: .keys, limit: revision == .max ? limit : 100, after: continuation)
            found += page.changes.map(KeyVersion.init).filter { $0.revision <= revision }
            continuation = page.continuation
        } while continuation != nil && found.count < limit
        return Array(found.prefix(limit))
    }

    package func openWrites() async throws -> any RecoveryWrites { try await openSession() }

    package func revert(_ request: Spine_V1_RevertRequest) async throws(SpineError)
        -> Spine_V1_RevertResponse
    {
        try await reconcile(MethodPath.Reconcile.revert, request, Spine_V1_RevertResponse.self)
    }

    package func replay(_ request: Spine_V1_ReplayRequest) async throws -> Spine_V1_ReplayResponse {
        try await reconcile(MethodPath.Reconcile.replay, request, Spine_V1_ReplayResponse.self)
    }

    package func keyspaceNames() async throws -> [String]? {
        try await keyspaces()?.filter { !$0.deleting }.map(\.name)
    }
}

extension SpineSession: RecoveryWrites {
    package func apply(_ writes: [ConditionalWrite]) async throws -> Bool {
        let sent: [SpineWrite] = writes.map { each in
            let condition: [SpineCondition] = [.modRevision(each.expected)]
            guard let record = each.record else { return .delete(each.key, if: condition) }
            return .put(
                each.key, record.value,
                contentType: String(decoding: record.contentType, as: UTF8.self),
                terms: record.terms.map { SpineTerm(name: $0.name, value: $0.value) }, if: condition
            )
        }
        let outcome: SpineWriteOutcome
        do {
            outcome = try await write(sent)
        } catch {
            guard error.grpcStatus == EtcdError(.dropsTerms(of: [])).code else { throw error }
            // A record may have gained its terms later. Not sent at first, because release 0.5.0 refuses the field.
            outcome = try await write(sent.map { $0.removingTerms() })
        }
        guard case .conflict = outcome else { return true }
        return false
    }
}

extension KeyVersion {
    fileprivate init(_ change: SpineChange) {
        switch change.version {
        case .put(let record):
            self.init(revision: record.modRevision, isDeletion: false, isExpunge: false)
        case .deletion(let revision):
            self.init(revision: revision, isDeletion: true, isExpunge: change.isExpunge)
        }
    }
}
