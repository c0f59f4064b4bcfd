import BackupRepository
import Foundation
import Primitives
import RecordModel
import RecoveryRepository
import SpineClient
import SwiftProtobuf
import WireProtocol

/// A standby cluster's groups as one `spinectl` last saw them, and the steps that move them (docs/formats/standby.md).
///
/// Invariants:
/// 1. A group whose cursor has an identity has every change of that group up to its revision, and no other.
/// 2. Its later changes are in the manifests from `position.firstSequence` on, unless the archive has a gap.
/// 3. No group has a row from a manifest after `position.lastSequence`.
///
/// Each step replaces the cursor that this object has seen, so it fails once another process has moved the group.
package final class Standby {
    struct Group {
        var state: RestoreState
        var cursor: Spine_V1_StandbyCursor
        var revision: Revision
        /// When its newest version was applied at the source, in microseconds since 1970.
        var newest: UInt64

        init(_ state: RestoreState) throws {
            (self.state, cursor) = (
                state, try Spine_V1_StandbyCursor(serializedBytes: state.cursor)
            )
            (revision, newest) = (
                Revision(Int64(clamping: state.revision)), state.newestMicroseconds
            )
        }

        var isActive: Bool { state.phase == "active" }
        func has(_ part: Chain.Part) -> Bool {
            state.phase == "verified" && cursor.identity == part.identity
        }
    }

    /// Rows of one step. Apply serves the other groups between two steps.
    private static let stepBytes: Int = 1 << 20

    let client: SpineClient
    let workspace: Workspace
    /// By name.
    var groups: [String: Group] = [:]
    /// `save` stores it.
    package internal(set) var position = Spine_V1_StandbyPosition()
    /// The restore ID of its groups; empty if the cluster has never been a standby.
    var id: String = ""

    package init(_ client: SpineClient, _ workspace: Workspace) async throws {
        (self.client, self.workspace) = (client, workspace)
        try await read()
    }

    /// Whether any group awaits its promotion.
    package var isClosed: Bool { groups.values.contains(where: \.state.isStandby) }
    /// Whether the cluster is a standby, or has been promoted from one.
    package var exists: Bool { !id.isEmpty }

    package static func id(following cluster: UInt64) -> String {
        RestoreProgress.standbyPrefix + String(cluster, radix: 16)
    }

    func read() async throws {
        let parts: [InterruptedRestore.Part] = try await InterruptedRestore(in: client).parts
        groups = Dictionary(try parts.map { ($0.name, try Group($0.state)) }) { $1 }
        id =
            parts.map(\.state.restoreID).first { $0.hasPrefix(RestoreProgress.standbyPrefix) } ?? ""
        position = groups[KeyspaceID.default.name]?.cursor.position ?? Spine_V1_StandbyPosition()
    }

    func requireSource(_ cluster: UInt64) throws {
        guard id == Self.id(following: cluster) else {
            throw BackupProblem(
                .refused,
                "this standby follows cluster \(id.dropFirst(RestoreProgress.standbyPrefix.count)), and the backups are of \(String(cluster, radix: 16)); --start-over replaces its records"
            )
        }
    }

    func save() async throws {
        guard let first = groups[KeyspaceID.default.name], first.state.isStandby,
            first.cursor.position != position
        else { return }
        try await step(KeyspaceID.default.name) { $0.position = position }
    }

    func step(
        _ name: String, rows: Bytes = [], reaching point: RestoreCommand.Point? = nil,
        _ change: (inout Spine_V1_StandbyCursor) -> Void
    ) async throws {
        guard var group = groups[name] else {
            preconditionFailure("the standby has no group \(name)")
        }
        change(&group.cursor)
        group.cursor.step += 1
        var writer = ByteWriter()
        FollowStep(
            previous: group.state.cursor, cursor: try group.cursor.serializedBytes(), rows: rows,
            point: point
        )
        .encode(into: &writer)
        var request = Spine_V1_FollowRestoreRequest()
        (request.keyspace, request.restoreID, request.step) = (
            name, group.state.restoreID, Data(writer.bytes)
        )
        group.state = try await client.standbyStep(MethodPath.Recovery.followRestore, request)
        group.revision = point?.revision ?? group.revision
        groups[name] = group
    }

    /// Applies changes, and then moves the group to `point`.
    ///
    /// - Parameters:
    ///   - finished: names a promotion. Its changes need not be all up to their revision, so the group follows no further.
    ///   - next: gives them in the order of their revisions, and nil after the last.
    func send(
        to name: String, reaching point: RestoreCommand.Point, finished: String = "",
        _ next: () throws -> RowView?
    ) async throws {
        let identity: String = groups[name]?.cursor.identity ?? ""
        var (rows, last) = (Bytes(), Revision.none)
        while let row = try next() {
            if !rows.isEmpty, rows.count + row.encoded.count > Self.stepBytes {
                // After an interruption within a revision, the group must be loaded again.
                let isWhole: Bool = row.modRevision > last && finished.isEmpty
                try await step(
                    name, rows: exchange(&rows, with: []), reaching: point.following(through: last)
                ) {
                    $0.identity = isWhole ? identity : ""
                }
            }
            rows += row.encoded
            last = row.modRevision
            let newest: UInt64 = max(groups[name]?.newest ?? 0, row.appliedMicroseconds)
            groups[name]?.newest = newest
        }
        try await step(name, rows: rows, reaching: point) {
            ($0.identity, $0.finished) = (identity, finished)
        }
    }
}

extension RestoreCommand.Point {
    /// The point of a step that reaches only this revision.
    func following(through last: Revision) -> Self {
        Self(
            revision: last, compactRevision: min(compactRevision, last),
            historyFloor: min(historyFloor ?? .none, last),
            skippedRevisions: skippedRevisions)
    }
}

extension RowView {
    /// A group applies its part of a transaction across groups some time after the commit.
    var appliedMicroseconds: UInt64 { microseconds &+ (transaction?.delay ?? 0) }
}
