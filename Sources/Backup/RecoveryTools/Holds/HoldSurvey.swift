import BackupRepository
import FHIRSearch
import Foundation
import Primitives
import RecordModel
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
    }

    package private(set) var total = 0
    /// A hold counts once for each of its reasons.
    package private(set) var counts: [Count] = []
    /// The first ones.
    package private(set) var holds: [Hold] = []

    package init() {}

    /// Adds the holds of the client's base.
    ///
    /// - Parameters:
    ///   - actors: none for all. The empty name stands for writes without an author.
    ///   - record: `Type/id`; nil for all.
    package mutating func add(
        _ base: KeyspaceID, _ client: SpineClient, actors: [String] = [], record: String? = nil,
        limit: Int, clearing: Bool = false, workspace: Workspace
    ) async throws {
        var tally: [[String]: Int] = [:]
        var next: Spine_V1_ListHoldsRequest? = .with { $0.resource = record ?? "" }
        while let request = next {
            let page = try await client.reconcile(
                MethodPath.Reconcile.listHolds, request, Spine_V1_ListHoldsResponse.self)
            next = page.hasNext ? page.next : nil
            let found = page.found.holds.compactMap {
                RecoveryHold(key: Bytes($0.key), value: Bytes($0.value))
            }.filter { actors.isEmpty || actors.contains($0.actor ?? "") }
            if clearing, !found.isEmpty {
                try await client.send(
                    found, in: Int(page.found.partition), to: MethodPath.Reconcile.clearHolds)
            }
            total += found.count
            for hold in found {
                for reason in hold.reasons.names {
                    tally[[hold.actor ?? "", reason], default: 0] += 1
                }
                guard holds.count < limit else { continue }
                holds.append(
                    Hold(
                        keyspace: base.name, record: hold.resource,
                        revision: hold.revision.rawValue,
                        time: hold.time, actor: hold.actor, reasons: hold.reasons.names))
            }
            workspace.progress(clearing ? "clearing holds" : "counting holds", total, of: 0)
        }
        counts += tally.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map {
            Count(keyspace: base.name, actor: $0[0].isEmpty ? nil : $0[0], reason: $0[1], holds: $1)
        }
    }
}

extension SpineClient {
    func placeHolds(_ holds: [RecoveryHold], in partition: Int) async throws {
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
