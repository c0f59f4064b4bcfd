import BackupRepository
import FHIRCore
import FHIRSearch
import Foundation
import Primitives
import RecordModel
import RecoveryRepository
import SpineClient
import SwiftProtobuf
import WireProtocol

/// The recovery holds of a running cluster, counted while they are listed or cleared.
package struct HoldSurvey: Codable, Sendable {
    package struct Count: Codable, Sendable {
        package var keyspace: String
        package var actor: String?
        package var reason: String
        package var holds: Int
    }

    package struct Hold: Codable, Sendable {
        package var keyspace: String
        package var record: String
        package var revision: Int64
        package var time: UTCTime
        package var actor: String?
        package var reasons: [String]
        /// For a mark: the resource that was written.
        package var written: String?
    }

    package private(set) var total = 0
    /// A hold counts once for each of its reasons.
    package private(set) var counts: [Count] = []
    /// The first ones.
    package private(set) var holds: [Hold] = []

    /// The same three for marks.
    package private(set) var marks = 0
    package private(set) var markCounts: [Count] = []
    package private(set) var marked: [Hold] = []

    package init() {}

    /// Adds the holds of the client's base.
    ///
    /// - Parameters:
    ///   - actors: none for all. The empty name stands for writes without an author.
    ///   - record: `Type/id`; nil for all. A mark is on a Patient.
    package mutating func add(
        _ base: KeyspaceID, _ client: SpineClient, actors: [String] = [], record: String? = nil,
        limit: Int, clearing: Bool = false, onlyMarks: Bool = false, workspace: Workspace
    ) async throws {
        var tally: [[String]: Int] = [:]
        var subjects: [String] = [record ?? ""]
        if let key = record.flatMap({ ResourceKey(Bytes($0.utf8)) }), key.type == "Patient" {
            subjects += RecoveryHold.Reason.marks.map {
                String(decoding: $0.subject(key.id), as: UTF8.self)
            }
        }
        var requests: [Spine_V1_ListHoldsRequest] = subjects.map { subject in
            .with { $0.resource = subject }
        }
        while let request = requests.popLast() {
            let page = try await client.reconcile(
                MethodPath.Reconcile.listHolds, request, Spine_V1_ListHoldsResponse.self)
            if page.hasNext { requests.append(page.next) }
            let found = page.found.holds.compactMap {
                RecoveryHold(key: Bytes($0.key), value: Bytes($0.value))
            }.filter { actors.isEmpty || actors.contains($0.actor ?? "") }
                .filter { !onlyMarks || $0.mark != nil }
            if clearing, !found.isEmpty {
                try await client.send(
                    found, in: Int(page.found.partition), to: MethodPath.Reconcile.clearHolds)
            }
            for hold in found {
                for reason in hold.reasons.names {
                    tally[[hold.actor ?? "", reason], default: 0] += 1
                }
                let listed = Hold(
                    keyspace: base.name, record: hold.resource, revision: hold.revision.rawValue,
                    time: hold.time, actor: hold.actor, reasons: hold.reasons.names,
                    written: hold.markedRecord.map { String(decoding: $0, as: UTF8.self) })
                if hold.mark == nil {
                    total += 1
                    if holds.count < limit { holds.append(listed) }
                } else {
                    marks += 1
                    if marked.count < limit { marked.append(listed) }
                }
            }
            workspace.progress(clearing ? "clearing holds" : "counting holds", total + marks, of: 0)
        }
        let all: [Count] = tally.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map {
            Count(keyspace: base.name, actor: $0[0].isEmpty ? nil : $0[0], reason: $0[1], holds: $1)
        }
        func isMark(_ count: Count) -> Bool {
            RecoveryHold.Reason(rawValue: count.reason)?.isMark == true
        }
        counts += all.filter { !isMark($0) }
        markCounts += all.filter(isMark)
    }
}

extension SpineClient {
    /// Places marks in the client's base.
    package func place(marks: [RecoveryHold]) async throws {
        let distinct = Array(Dictionary(marks.map { ($0.key, $0) }) { $1 }.values)
        for start in stride(from: 0, to: distinct.count, by: RecoveryHold.batchMax) {
            try await placeHolds(Array(distinct[start...].prefix(RecoveryHold.batchMax)), in: 1)
        }
    }

    package func placeHolds(_ holds: [RecoveryHold], in partition: Int) async throws {
        try await send(holds, in: partition, to: MethodPath.Reconcile.placeHolds)
    }

    fileprivate func send(_ holds: [RecoveryHold], in partition: Int, to path: String) async throws
    {
        var request = Spine_V1_RecoveryHolds()
        request.partition = UInt32(partition)
        request.holds = holds.map { hold in
            .with { ($0.key, $0.value) = (Data(hold.key), Data(hold.value)) }
        }
        _ = try await reconcile(path, request, Spine_V1_ChangeHoldsResponse.self)
    }
}
