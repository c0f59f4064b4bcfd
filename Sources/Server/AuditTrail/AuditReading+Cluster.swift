import AccessModel
import Cryptography
import struct Foundation.Data
import Primitives
import RecordModel
import SwiftProtobuf
import WireProtocol

extension AuditReading {
    package typealias Fetch = (Spine_V1_ReadAuditRequest) async throws -> Spine_V1_ReadAuditResponse

    /// Reads the log in a cluster. An audit group that does not respond is a problem, and the others are still read.
    package mutating func read(cluster call: @escaping Fetch) async throws {
        let fetch: Fetch = { request in
            var request = request
            request.knowsGroups = true
            try Task.checkCancellation()
            return try await call(request)
        }
        let status = try await fetch(.with { $0.statusOnly = true })
        system.learn(succession: Bytes(status.succession))
        if status.restoredMicroseconds > 0 {
            restored = UTCTime(microseconds: status.restoredMicroseconds)
        }
        // Before `system` is read, which then has the anchor of every trim that these show.
        var groups: [(group: Spine_V1_AuditGroup, chains: [Spine_V1_AuditChain])] = []
        var silent: Set<UInt32> = []
        for group in status.groups {
            do {
                let found = try await fetch(
                    .with { ($0.statusOnly, $0.group) = (true, group.number) })
                groups.append((group, found.chains))
            } catch let error where !(error is CancellationError) {
                silent.insert(group.number)
                system.report(
                    .unchecked, "\(KeyspaceID(auditGroup: group.number)) cannot be read: \(error)")
            }
        }
        guard let selection else { return try await verify(groups, skipping: silent, fetch) }
        isTrimmed = !status.floor.isEmpty || groups.flatMap(\.chains).contains { !$0.floor.isEmpty }
        try await readUnindexed(status, fetch)
        let indexed: [UInt32] = (status.indexedFrom > 0 ? [0] : []) + groups.map(\.group.number)
        for group in indexed { try await search(group, selection, fetch) }
    }

    /// The blocks before `indexedFrom` have no index terms.
    private mutating func readUnindexed(_ status: Spine_V1_ReadAuditResponse, _ fetch: Fetch)
        async throws
    {
        let end: UInt64 =
            status.indexedFrom > 0
            ? status.indexedFrom - 1 : try status.head.checkpoint()?.sequence ?? 0
        var position: UInt64 = try status.floor.checkpoint()?.sequence ?? 0
        while position < end, !isStopped {
            let page = try await fetch(
                .with { ($0.afterSequence, $0.throughSequence) = (position, end) })
            for block in page.blocks { try add(selected: Bytes(block)) }
            guard page.lastSequence > position else { break }
            position = page.lastSequence
        }
    }

    private mutating func search(_ group: UInt32, _ selection: AuditSelection, _ fetch: Fetch)
        async throws
    {
        var request = Spine_V1_ReadAuditRequest()
        request.group = group
        request.selection = .with {
            $0.tokens = selection.tokens.map { Data($0) }
            ($0.firstMinute, $0.lastMinute) = (
                selection.minutes.lowerBound, selection.minutes.upperBound
            )
        }
        while !isStopped {
            let page = try await fetch(request)
            system.learn(succession: Bytes(page.succession))
            for block in page.blocks { try add(selected: Bytes(block)) }
            guard page.hasNext else { return }
            request.selection.after = page.next
        }
    }

    private mutating func verify(
        _ groups: [(group: Spine_V1_AuditGroup, chains: [Spine_V1_AuditChain])],
        skipping silent: Set<UInt32>, _ fetch: Fetch
    ) async throws {
        var cursor = Cursor(.system)
        while let page = try await cursor.next(fetch, for: &system) {
            for block in page { try add(Bytes(block)) }
        }
        system.finish()
        isTrimmed = system.first?.sequence ?? 0 > 1
        var floors: [AuditChain: UInt64] = [:]
        for (group, chains) in groups {
            for status in chains {
                let chain = AuditChain(
                    group: group.number, incarnation: group.incarnation, member: status.member)
                floors[chain] = try status.floor.checkpoint()?.sequence ?? 0
            }
        }
        // A group may have been created since the first response.
        let live = Set(
            try await fetch(.with { $0.statusOnly = true }).groups.map {
                AuditChain(group: $0.number, incarnation: $0.incarnation, member: 0)
            })
        for group in deletedGroups.subtracting(live).sorted() {
            warn(
                "\(group.keyspace) was deleted with its entries; only the backups' copy may have them"
            )
        }
        for chain in Set(floors.keys).union(anchors.keys).sorted()
        where !silent.contains(chain.group) {
            let isLive: Bool = live.contains(chain.ofGroup)
            guard isLive || !deletedGroups.contains(chain.ofGroup) else { continue }
            var verifier = system.forMemberChain(anchors[chain] ?? [], floor: floors[chain] ?? 0)
            var cursor = Cursor(chain)
            while isLive, let page = try await cursor.next(fetch, for: &verifier) {
                for block in page { try add(Bytes(block), to: &verifier) }
            }
            try finish(chain, verifier)
        }
    }

    /// Pages through one chain. Reading adds entries, so it ends at the head that it first saw.
    private struct Cursor {
        private var request = Spine_V1_ReadAuditRequest()
        private var end: UInt64?

        init(_ chain: AuditChain) { (request.group, request.member) = (chain.group, chain.member) }

        mutating func next(_ fetch: Fetch, for verifier: inout AuditVerifier) async throws
            -> [Data]?
        {
            if let end, request.afterSequence >= end { return nil }
            let page = try await fetch(request)
            verifier.learn(succession: Bytes(page.succession))
            if let floor = try page.floor.checkpoint(), floor.sequence > request.afterSequence {
                try verifier.skip(through: floor)
            }
            if end == nil {
                let head = try page.head.checkpoint()
                if let head { _ = verifier.expect(reference: try head.reference()) }
                end = head?.sequence ?? 0
            }
            request.afterSequence =
                page.lastSequence > request.afterSequence ? page.lastSequence : .max
            return page.blocks
        }
    }
}

extension Data {
    /// nil for an empty field.
    package func checkpoint() throws(DecodingFailure) -> AuditCheckpoint? {
        isEmpty ? nil : try AuditCheckpoint(prefixOf: Bytes(self))
    }
}
