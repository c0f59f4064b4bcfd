import Coordination
import Primitives
import RecordModel
import Synchronization
import Transactions

/// Prepares or decides one partition's part of a transaction. As for a `WriteCall`, the partition adds the index terms
/// and checks its recovery holds.
struct PartCall: PartitionCall {
    static let kind = PartitionCallKind.part
    /// `content` replaces its part.
    var request: TransactionRequest
    var content: WriteCall

    func run(on partition: Partition) async throws -> TransactionResponse {
        let groups = try partition.db.partitioned.groups
        return try await HoldGuard(partition: partition).apply(content.txn) { txn in
            try await partition.withTerms(txn, guards: content.guards, filings: content.filings) {
                part throws(FHIRFailure) in
                let response = await groups.send(
                    GroupCall(UInt32(partition.number), try request(with: part)))
                if case .refused(.changeTooLarge(let limit)) = response {
                    throw FHIRFailure(.refused(.changeTooLarge(limit: limit)))
                }
                return response
            }
        } failedAt: {
            if case .failed = $0 { Revision.none } else { nil }
        }
    }

    private func request(with part: TransactionPart) throws(FHIRFailure) -> TransactionRequest {
        guard case .queue(_, let holder) = request else { return .apply(try command(with: part)) }
        return .queue(try command(with: part), behind: holder)
    }

    private func command(with part: TransactionPart) throws(FHIRFailure) -> TransactionCommand {
        switch request.command {
        case .prepare(let id, _, let decider, let patience, let after):
            return .prepare(id, part, decider: decider, patience: patience, after: after)
        case .decide(let id, _, let votes, nil): return .decide(id, part, votes, nil)
        default:
            throw FHIRFailure(
                .fault, .exception,
                "A part of a transaction came with another command than prepare or decide")
        }
    }
}

extension PartCall {
    func write(to wire: inout ByteWriter) { wire.put(request.encoded, content) }
    init(from wire: inout ByteReader) throws {
        self.init(
            request: try TransactionRequest(decoding: Bytes(from: &wire)), content: try wire.take())
    }
}

extension TransactionResponse: WireValue {
    func write(to wire: inout ByteWriter) { wire.put(encoded) }
    init(from wire: inout ByteReader) throws { try self.init(decoding: Bytes(from: &wire)) }
}

/// Sends the commands that have a part as `PartCall`s.
final class PartTransport: GroupTransport {
    typealias Content = @Sendable (_ partition: Int) async throws(FHIRFailure) -> WriteCall

    /// Why a partition's response was `unserved`.
    let failures = Mutex<[UInt32: FHIRFailure]>([:])
    private let db: Database
    private let groups: any GroupTransport
    private let content: Content
    /// `WriteSet.authors`.
    private let authors: [Bytes: Authorship]

    init(
        _ db: Database, _ groups: any GroupTransport, authors: [Bytes: Authorship],
        content: @escaping Content
    ) {
        (self.db, self.groups, self.authors, self.content) = (db, groups, authors, content)
    }

    func send(_ call: GroupCall) async -> TransactionResponse {
        guard call.request.command?.part != nil else {
            return await groups.send(call)
        }
        do {
            let part = PartCall(
                request: call.request, content: try await content(Int(call.group)))
            let own = Set(part.content.filings.keys.compactMap { authors[$0] })
            guard own.count == 1, let author = own.first else {
                return try await db.call(part, in: Int(call.group))
            }
            return try await db.writing(as: author) {
                db -> Result<TransactionResponse, FHIRFailure> in
                do throws(FHIRFailure) {
                    return .success(try await db.call(part, in: Int(call.group)))
                } catch { return .failure(error) }
            }.get()
        } catch {
            guard error.kind != .outcomeUnknown else { return .unknown }
            failures.withLock { $0[call.group] = error }
            return .unserved
        }
    }
}
