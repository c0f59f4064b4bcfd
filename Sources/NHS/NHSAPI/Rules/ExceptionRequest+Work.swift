import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import NHSStore
import Primitives
import RecordModel
import RecordStore

extension ExceptionRequest {
    func run(on partition: Partition) async throws -> [JSONValue] {
        do {
            return [try await reply(on: partition)]
        } catch let error as ServiceError {
            throw FHIRFailure(error.status, .exception, error.diagnostics)
        }
    }

    private func reply(on partition: Partition) async throws -> JSONValue {
        switch verb {
        case .patients, .affected:
            return try await review(on: partition)
        case .sweep:
            guard try await partition.withReader({ (try $0.hasPrescriptions, 0) }) else {
                return false
            }
            _ = try await partition.execute(
                TxnRequest(success: [.put(PutRequest(key: ExceptionKey.sweepRequest, value: []))]))
            return true
        case .status:
            let now: Int64 = partition.db.serviceCaller.exceptions.now
            return try await partition.withReader {
                (.bool(try KeeperProgress.isCaughtUp(in: $0, partition, at: now)), 0)
            }
        case .rows, .hasRows:
            let keys: [Bytes] = Self.keys(in: arguments)
            guard let prefix = keys.first, prefix.starts(with: ExceptionKey.lists) else {
                throw FHIRFailure(500, .exception, "Another member has asked for an unknown list")
            }
            let isPage: Bool = verb == .rows
            let range = KeyRange(
                lower: prefix + (keys.dropFirst().first ?? []), end: KeyRange.prefix(prefix).end)
            let found: [Bytes] = try await partition.withReader(linearizable: isPage) {
                (try $0.keys(in: range, limit: isPage ? Self.rowsMax : 1), 0)
            }
            return isPage ? .array(found.map { .string(Hex.encode($0)) }) : .bool(!found.isEmpty)
        case .publish:
            // A read costs much less than a write whose compare fails.
            guard
                try await partition.withReader({
                    (try $0.hasKey(under: SubscriptionCursor.prefix), 0)
                })
            else { return true }
            let isUnwanted = Compare(
                range: .prefix(SubscriptionCursor.prefix), relation: .equal, target: .version(0))
            let put = PutRequest(
                key: ExceptionKey.events, value: JSONValue.array(arguments).serialized())
            _ = try await partition.execute(
                TxnRequest(compares: [isUnwanted], success: [], failure: [.put(put)]))
            return true
        }
    }

    private func review(on partition: Partition) async throws -> JSONValue {
        let writer = try await ExceptionWriter(ResourceStore(background: partition.db))
        let numbers: [String] = arguments.compactMap(\.string)
        var count = 0
        if verb == .affected {
            try await writer.forEachPage(of: numbers) { ids in
                count += try await writer.store.reviews(of: ids, by: writer.standard)
                    .count {
                        $0.exceptions.contains {
                            [.nominationRemoved, .deceased].contains($0.cause)
                        }
                    }
            }
            return .number("\(count)")
        }
        let moves: ExceptionWriter.Moves = await partition.records.mayNotify() ? .merged : .none
        func update(_ numbers: [String]) async throws {
            do {
                try await writer.forEachPage(of: numbers) { ids in
                    count += ids.count
                    try await writer.update(ids, moving: moves)
                }
            } catch let failure as FHIRFailure where !failure.isTransient {
                // A search fails as a whole for one damaged record. A sweep reads each prescription by itself.
                guard numbers.count == 1 else {
                    for number in numbers { try await update([number]) }
                    return
                }
                count += 1
                try await ExceptionRequest(.sweep).send(by: partition.db.serviceCaller)
            }
        }
        try await update(numbers)
        return .bool(count > 0)
    }
}
