import struct Foundation.Data
import NIOCore
import Primitives
import RPC
import RecordModel
import SwiftProtobuf
import WireProtocol

/// What a recovery point's stream says, in order.
package enum SnapshotEvent: Sendable {
    case keyspaceStart(
        name: String, revision: UInt64, compactRevision: UInt64, historyFloor: UInt64?,
        skippedRevisions: SkippedRevisions, timestampMicroseconds: UInt64, clusterID: UInt64)
    /// Follows `keyspaceStart` if it was asked for and the server has it.
    ///
    /// - Parameter covered: every write acknowledged before is included; nil for a stale stream.
    case details(KeyspaceMetadata, covered: UTCTime?, created: KeyspaceCreation?)
    /// Precedes `keyspaceEnd` if the server had the rows confirmed.
    case confirmed(agreeing: Int, voters: Int)
    /// Whole rows, as `VersionRow` encodes them, one after another.
    case rows(bytes: [UInt8], count: UInt64)
    /// Rows of the derived index, after `rows`, if they were asked for.
    case indexRows([UInt8])
    case keyspaceEnd(rowCount: UInt64, digest: [UInt8])
    /// Users and roles. Precedes `end` if metadata was asked for and authentication is on.
    case policy([UInt8])
    /// The cluster's settings as text, before `end`.
    case settings(String)
    /// A created keyspace that a stale stream leaves out.
    case missing(keyspace: String)
    /// By `ShardMap.identity`, before `end`; nil for a keyspace that does not show one moment.
    case moments([String: UTCTime?])
    /// Nothing follows; a stream that ends without it was cut off.
    case end
}

/// Where a restore into a keyspace stands.
package struct RestoreState: Hashable, Sendable {
    /// `none`, `loading`, `verified` or `active`.
    package var phase: String
    package var restoreID: String
    package var nextSequence: UInt64
    package var rowCount: UInt64
    package var digest: [UInt8]
    /// The keyspace's revision right after the restore; 0 until it is active.
    package var resumedRevision: UInt64
    /// These are as in `Spine_V1_RestoreStatus`. A step's response has only the cursor.
    package var cursor: [UInt8] = []
    package var revision: UInt64 = 0
    package var newestMicroseconds: UInt64 = 0
    package var indexingAt: UInt64 = 0
    package var isStopped: Bool = false

    package static let none = RestoreState(
        phase: "none", restoreID: "", nextSequence: 0, rowCount: 0, digest: [], resumedRevision: 0)

    package var isUnfinished: Bool { phase == "loading" || phase == "verified" }
    package var isStandby: Bool {
        isUnfinished && restoreID.hasPrefix(RestoreProgress.standbyPrefix)
    }
}

extension SpineClient {
    /// How often per endpoint a stream that has delivered data may fail before the call does.
    private static let snapshotRestartsPerEndpoint = 2

    /// Streams a recovery point, failing over between the endpoints. Another node cuts at another
    /// revision, so a stream cannot be continued, only started over. While the cluster recovers
    /// from a failure, the endpoints are retried for `Settings.timeout`.
    ///
    /// - Parameter restart: called when a stream fails after it has delivered events; the caller
    ///   must discard them. If nil, such a failure is thrown.
    /// - Throws: `SpineError`, or what a callback threw, which ends the stream.
    package func createSnapshot(
        _ request: Spine_V1_CreateSnapshotRequest = Spine_V1_CreateSnapshotRequest(),
        restart: ((SpineError) async throws -> Void)? = nil,
        _ receive: (SnapshotEvent) async throws -> Void
    ) async throws {
        var restartsLeft = Self.snapshotRestartsPerEndpoint * endpoints.count
        var deadline = ContinuousClock.now + timeout
        var untried = endpoints.count
        var mayRecover = false
        var index = first
        while true {
            var hasBegun = false
            let failure = try await streamSnapshot(request, from: index) { event in
                hasBegun = true
                try await receive(event)
            }
            guard let failure else { return }
            guard failure.code == .unavailable, !isClosed, !Task.isCancelled else { throw failure }
            index = (index + 1) % endpoints.count
            if hasBegun {
                guard let restart, restartsLeft > 0 else { throw failure }
                try await restart(failure)
                restartsLeft -= 1
                (deadline, untried, mayRecover) = (.now + timeout, endpoints.count, true)
                continue
            }
            // A node that lost its leader says so, or lets the linearizable read time out.
            mayRecover =
                mayRecover || failure.cause?.isPassing == true || failure.cause == .timedOut
            untried -= 1
            if untried > 0 { continue }
            guard mayRecover, ContinuousClock.now < deadline else { throw failure }
            try await Task.sleep(for: .milliseconds(250))
            untried = endpoints.count
        }
    }

    /// Streams the client's keyspace from one endpoint, as the bytes of an etcd snapshot file.
    package func exportEtcdSnapshot(allowsUnencrypted: Bool, _ receive: (Data) throws -> Void)
        async throws
    {
        var request = Etcdserverpb_SnapshotRequest()
        (request.onlyKeyspace, request.allowUnencrypted) = (true, allowsUnencrypted)
        let connection = connection(first)
        do {
            var (next, messages) = try await connection.stream(
                MethodPath.Maintenance.snapshot, try encode(request), metadata: metadata,
                loginTimeout: timeout)
            while let message = next {
                try receive(try Etcdserverpb_SnapshotResponse(answer: message).blob)
                next = try await messages.next()
            }
        } catch let error as RPCClientError {
            throw SpineError(error, endpoint: connection.endpoint, .harmless)
        }
    }

    /// Returns the endpoint's failure, or nil if the stream was complete.
    private func streamSnapshot(
        _ request: Spine_V1_CreateSnapshotRequest, from index: Int,
        _ receive: (SnapshotEvent) async throws -> Void
    ) async throws -> SpineError? {
        let connection = connection(index)
        var isWhole = false
        do {
            var (next, messages) = try await connection.stream(
                MethodPath.Recovery.createSnapshot, try encode(request), metadata: [:],
                loginTimeout: timeout)
            while let message = next {
                for event in try events(message) {
                    if case .end = event { isWhole = true }
                    try await receive(event)
                }
                next = try await messages.next()
            }
        } catch let error as RPCClientError {
            return isWhole ? nil : SpineError(error, endpoint: connection.endpoint, .harmless)
        }
        if isWhole { return nil }
        return SpineError(
            code: .protocolViolation, message: "the recovery point's stream ended early; try again",
            endpoint: connection.endpoint.description)
    }

    private func events(_ message: ByteBuffer) throws(SpineError) -> [SnapshotEvent] {
        let chunk: Spine_V1_SnapshotChunk = try decode(message)
        switch chunk.part {
        case .keyspaceStart(let start) where !start.metadata.isEmpty:
            guard let metadata = try? KeyspaceMetadata(decoding: [UInt8](start.metadata)[...])
            else {
                throw SpineError(
                    code: .protocolViolation,
                    message: "the metadata of keyspace \(start.keyspace) is invalid")
            }
            let covered = start.coveredUs == 0 ? nil : UTCTime(microseconds: start.coveredUs)
            let created = KeyspaceCreation(
                replicas: Int(start.replicas), incarnation: start.incarnation)
            return [
                try event(chunk),
                .details(metadata, covered: covered, created: start.replicas > 0 ? created : nil),
            ]
        case .keyspaceEnd(let end) where end.voters > 0:
            return [
                .confirmed(agreeing: Int(end.agreeing), voters: Int(end.voters)), try event(chunk),
            ]
        case .end(let end):
            let settings: [SnapshotEvent] =
                end.settings.isEmpty
                ? [] : [.settings(String(decoding: end.settings, as: UTF8.self))]
            var known: [SnapshotEvent] = settings + end.missingKeyspaces.map(SnapshotEvent.missing)
            if !end.momentsUs.isEmpty {
                known.append(
                    .moments(end.momentsUs.mapValues { $0 == 0 ? nil : UTCTime(microseconds: $0) }))
            }
            return known
                + (end.policy.isEmpty ? [] : [.policy([UInt8](end.policy))]) + [.end]
        default: return [try event(chunk)]
        }
    }

    private func event(_ chunk: Spine_V1_SnapshotChunk) throws(SpineError) -> SnapshotEvent {
        switch chunk.part {
        case .keyspaceStart(let start):
            guard let skipped = SkippedRevisions(wire: start.skippedRevisions) else {
                throw SpineError(
                    code: .protocolViolation,
                    message: "the skipped revisions of keyspace \(start.keyspace) are invalid")
            }
            return .keyspaceStart(
                name: start.keyspace, revision: start.revision,
                compactRevision: start.compactRevision,
                historyFloor: start.hasHistoryFloor ? start.historyFloor : nil,
                skippedRevisions: skipped, timestampMicroseconds: start.timestampUs,
                clusterID: start.clusterID)
        case .rows(let rows):
            return .rows(bytes: [UInt8](rows.encodedRows), count: UInt64(rows.count))
        case .keyspaceEnd(let end):
            return .keyspaceEnd(rowCount: end.rowCount, digest: [UInt8](end.digest))
        case .indexRows(let rows): return .indexRows([UInt8](rows))
        case .end: return .end
        case nil:
            throw SpineError(
                code: .protocolViolation,
                message: "the server sent an unknown part of a recovery point; upgrade this client")
        }
    }

    /// Starts over when a restore is under way, so it is not sent twice by the client itself. The
    /// other steps may be: the state machine takes each once, because the keyspace then
    /// stands where the step would lead.
    package func beginRestore(
        keyspace: String, restoreID: String, revision: UInt64, compactRevision: UInt64,
        historyFloor: UInt64? = nil, skippedRevisions: SkippedRevisions = .none,
        keepsOtherRestore: Bool = false
    ) async throws(SpineError) -> RestoreState {
        var request = Spine_V1_BeginRestoreRequest()
        request.keyspace = keyspace
        request.restoreID = restoreID
        request.revision = revision
        request.compactRevision = compactRevision
        if let historyFloor { request.historyFloor = historyFloor }
        request.skippedRevisions = skippedRevisions.wire
        request.keepOtherRestore = keepsOtherRestore
        return try await restoreStep(
            MethodPath.Recovery.beginRestore, request, repetition: .harmful)
    }

    package func finishRestore(
        keyspace: String, restoreID: String, rowCount: UInt64, digest: [UInt8]
    ) async throws(SpineError) -> RestoreState {
        var request = Spine_V1_FinishRestoreRequest()
        request.keyspace = keyspace
        request.restoreID = restoreID
        request.rowCount = rowCount
        request.digest = Data(digest)
        return try await restoreStep(MethodPath.Recovery.finishRestore, request)
    }

    package func activateRestore(
        keyspace: String, restoreID: String, metadata: KeyspaceMetadata = KeyspaceMetadata()
    ) async throws(SpineError) -> RestoreState {
        var request = Spine_V1_ActivateRestoreRequest()
        if !metadata.isEmpty { request.metadata = Data(metadata.encoded) }
        request.keyspace = keyspace
        request.restoreID = restoreID
        return try await restoreStep(MethodPath.Recovery.activateRestore, request)
    }

    /// Returns the keyspace to its state before the restore. Does nothing if that restore is not
    /// the one in progress, and is refused once it is active.
    package func abortRestore(
        keyspace: String, restoreID: String
    ) async throws(SpineError) -> RestoreState {
        var request = Spine_V1_AbortRestoreRequest()
        request.keyspace = keyspace
        request.restoreID = restoreID
        return try await restoreStep(MethodPath.Recovery.abortRestore, request)
    }

    /// Adds a backup's users, locked, and its roles.
    ///
    /// - Parameter rootPassword: turns authentication on; nil if it is on already.
    package func restorePolicy(_ policy: [UInt8], rootPassword: String?) async throws(SpineError) {
        var request = Spine_V1_RestorePolicyRequest()
        (request.policy, request.rootPassword) = (Data(policy), rootPassword ?? "")
        _ = try await callWithinLimits(
            MethodPath.Access.restorePolicy, request, Spine_V1_AccessResponse.self,
            repetition: rootPassword == nil ? .harmless : .harmful)
    }

    package func lock(otherUser name: String) async throws(SpineError) {
        guard try name != credentials?.load().user else {
            throw SpineError(code: .refused, message: "it is this command's user")
        }
        _ = try await callWithinLimits(
            MethodPath.Access.lockUser, Spine_V1_LockUserRequest.with { $0.name = name },
            Spine_V1_AccessResponse.self,
            repetition: .harmless)
    }

    package func restoreState(keyspace: String) async throws(SpineError) -> RestoreState {
        var request = Spine_V1_RestoreStatusRequest()
        request.keyspace = keyspace
        return try await restoreStep(MethodPath.Recovery.status, request)
    }

    /// Waits out the user's rate limit, for up to the timeout.
    private func callWithinLimits<Response: SwiftProtobuf.Message>(
        _ path: String, _ request: some SwiftProtobuf.Message, _ type: Response.Type,
        repetition: Repetition
    ) async throws(SpineError) -> Response {
        let deadline = ContinuousClock.now + timeout
        while true {
            do throws(SpineError) {
                return try await call(path, request, type, repetition: repetition)
            } catch {
                guard error.isOverLimit,
                    .now < deadline, (try? await Task.sleep(for: .milliseconds(100))) != nil
                else { throw error }
            }
        }
    }

    /// A step of a standby, which may be repeated.
    package func standbyStep(_ path: String, _ request: some SwiftProtobuf.Message)
        async throws(SpineError) -> RestoreState
    {
        try await restoreStep(path, request)
    }

    private func restoreStep(
        _ path: String, _ request: some SwiftProtobuf.Message,
        repetition: Repetition = .harmless
    ) async throws(SpineError) -> RestoreState {
        let wire = try await callWithinLimits(
            path, request, Spine_V1_RestoreStatus.self, repetition: repetition)
        return RestoreState(
            phase: wire.state, restoreID: wire.restoreID, nextSequence: wire.nextSequence,
            rowCount: wire.rowCount, digest: [UInt8](wire.digest),
            resumedRevision: wire.resumedRevision, cursor: [UInt8](wire.cursor),
            revision: wire.revision,
            newestMicroseconds: wire.newestUs, indexingAt: wire.indexingAt, isStopped: wire.stopped)
    }
}
